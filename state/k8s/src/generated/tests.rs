//! Objects of Gateway API, from their text to what agents get. `UPDATE_EXPECT=1` writes the `.txt` files of `tests/gateway_api/`.

mod tenants;

use std::fmt::Write as _;
use std::path::PathBuf;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::json;

use super::*;

const CASES: [&str; 4] = ["http", "mesh", "streams", "tls"];

fn file(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/gateway_api").join(name)
}

fn objects_of(case: &str) -> Vec<Value> {
    let files = ["services", case].map(|name| crate::read_path(&file(&format!("{name}.yaml"))));
    files.into_iter().flatten().flat_map(|(_, reading)| reading.unwrap().documents).map(|it| it.value).collect()
}

fn options(change: impl FnOnce(&mut gateway::api::Options)) -> ParseOptions {
    let mut gateway = gateway::Options::default();
    (gateway.api.enable_gateway_api, gateway.api.enable_gateway_api_app_protocol) = (true, true);
    change(&mut gateway.api);
    ParseOptions { gateway: Some(gateway), ..ParseOptions::new("east") }
}

/// Also returns why objects are refused. An agent must take each object of the plan.
fn plan_of(values: &[Value], options: &ParseOptions) -> (gateway::Plan, Vec<String>) {
    plan_after(gateway::Plan::default(), values, options)
}

fn route(namespace: &str, name: &str, mut spec: Value) -> Value {
    spec["parentRefs"] = json!([{"name": "edge", "namespace": "default", "sectionName": "shops"}]);
    json!({"apiVersion": "gateway.networking.k8s.io/v1", "kind": "HTTPRoute", "metadata": {"namespace": namespace, "name": name}, "spec": spec})
}

fn made(plan: &gateway::Plan) -> Value {
    plan.objects.iter().map(|it| Value::clone(it)).collect()
}

fn plan_after(earlier: gateway::Plan, values: &[Value], options: &ParseOptions) -> (gateway::Plan, Vec<String>) {
    let (mut given, mut derived, mut names, mut refusals) =
        (Objects::new(), Derived::default(), Vec::new(), Vec::new());
    for value in values {
        match parse(&Document::of_api(value.clone()), options) {
            (Some(key), Verdict::Taken(object, _)) => {
                names.extend(
                    model::ServiceName::try_new(&key.namespace, &key.name).ok().filter(|_| key.kind == "ServiceImport"),
                );
                given.insert(key, Arc::new(*object));
            }
            (_, verdict) => refusals.push(format!("{verdict:?}")),
        }
    }
    derived.handle(names, &given);
    let plan = plan(earlier, &given, Some(&derived), options.gateway.as_ref().unwrap());
    for made in &plan.objects {
        let verdict = parse(&Document::of_api(Value::clone(made)), options).1;
        assert!(matches!(verdict, Verdict::Taken(..)), "{verdict:?} for {made}");
    }
    (plan, refusals)
}

/// As YAML, with what is short on one line.
fn show(value: &Value, indent: usize, text: &mut String) {
    let entries: Vec<_> = match value {
        Value::Object(fields) => fields.iter().map(|(key, inner)| (format!("{key}:"), inner)).collect(),
        Value::Array(items) => items.iter().map(|inner| ("-".to_owned(), inner)).collect(),
        _ => Vec::new(),
    };
    if entries.is_empty() || value.to_string().len() <= 220 {
        return writeln!(text, " {value}").unwrap();
    }
    text.push('\n');
    for (key, inner) in entries {
        write!(text, "{:indent$}{key}", "").unwrap();
        show(inner, indent + 2, text);
    }
}

#[test]
fn objects_become_what_their_files_say() {
    for case in CASES {
        let ((plan, refusals), mut text) = (plan_of(&objects_of(case), &options(|_| {})), String::new());
        assert_eq!(refusals, [""; 0]);
        for status in plan.statuses.iter().filter(|it| it.kind != "GatewayClass") {
            write!(text, "status of {} {}/{}:", status.kind, status.namespace, status.name).unwrap();
            show(&status.value, 2, &mut text);
        }
        for object in plan.objects.iter().filter(|it| it["kind"] != "EndpointSlice") {
            write!(text, "{}:", applied_name(object)).unwrap();
            show(object, 2, &mut text);
        }
        let path = file(&format!("{case}.txt"));
        if std::env::var_os("UPDATE_EXPECT").is_some() {
            std::fs::write(&path, &text).unwrap();
        }
        assert!(
            std::fs::read_to_string(&path).unwrap() == text,
            "{} differs: see how with UPDATE_EXPECT=1",
            path.display()
        );
    }
}

#[test]
fn only_the_object_of_a_changed_port_is_made_again() {
    let (mut values, options) = ([objects_of("http"), objects_of("mesh")].concat(), options(|_| {}));
    let first = plan_of(&values, &options).0;
    let before = first.objects.clone();
    values.push(route("default", "another", json!({})));
    let second = plan_after(first, &values, &options).0;
    let kept = second.objects.iter().filter(|it| before.iter().any(|old| Arc::ptr_eq(old, it)));
    assert_eq!(Vec::from_iter(kept.map(|it| &it["metadata"]["name"])), ["cilium-mesh.default.web.80"]);
}

#[test]
fn with_older_defaults_a_listener_without_grpc_offers_http_2_only_by_the_option() {
    let offers = |change: fn(&mut gateway::api::Options)| {
        made(&plan_of(&objects_of("tls"), &options(change)).0).to_string().contains(r#"["h2","http/1.1"]"#)
    };
    assert!(offers(|_| {}));
    assert!(!offers(|it| it.defaults = model::Defaults::V0_3));
    assert!(offers(|it| (it.defaults, it.enable_gateway_api_alpn) = (model::Defaults::V0_3, true)));
}

#[test]
fn each_option_has_its_effect() {
    type Change = fn(&mut gateway::api::Options);
    let cases: [(&str, Change, &str); 8] = [
        ("http", |it| it.enable_gateway_api_app_protocol = false, r#""cluster":"default:web:81","#),
        ("http", |it| it.enable_gateway_api_proxy_protocol = true, "listener.proxy_protocol"),
        ("http", |it| it.gateway_api_xff_num_trusted_hops = 2, r#""xff_num_trusted_hops":2"#),
        ("http", |it| it.gateway_api_use_remote_address = false, r#""use_remote_address":false"#),
        (
            "http",
            |it| it.gateway_api_service_externaltrafficpolicy = "Local".into(),
            r#""externalTrafficPolicy":"Local""#,
        ),
        ("http", |it| it.gateway_api_service_labels = [("a".into(), "b".into())].into(), r#""a":"b""#),
        ("tls", |it| it.gateway_api_hostnetwork_enabled = true, r#""port_value":8443"#),
        (
            "tls",
            |it| {
                (it.gateway_api_hostnetwork_enabled, it.gateway_api_hostnetwork_nodelabelselector) =
                    (true, [("a".into(), "b".into())].into())
            },
            r#""nodeSelector":{"matchLabels":{"a":"b"}}"#,
        ),
    ];
    for (case, change, part) in cases {
        let has = |options| made(&plan_of(&objects_of(case), &options).0).to_string().contains(part);
        assert_eq!((has(options(|_| {})), has(options(change))), (false, true), "{part}");
    }
}

#[test]
fn a_misspelt_field_is_refused_in_a_file_and_named_in_a_status() {
    let mut route = route("default", "a", json!({"rules": [{"matches": [{"paht": {"value": "/a"}}]}]}));
    let refusal = &plan_of(std::slice::from_ref(&route), &options(|_| {})).1[0];
    assert!(refusal.contains("spec.rules[0].matches[0].paht") && refusal.contains("no such field"), "{refusal}");
    assert_eq!(crate::gateway_object("HTTPRoute", &route).unwrap().meta.unused, ["spec.rules[0].matches[0].paht"]);
    route["spec"]["hostnames"] = json!(["A.example:80"]);
    assert!(
        crate::gateway_object("HTTPRoute", &route)
            .unwrap_err()
            .to_string()
            .starts_with("spec.hostnames[0]: \"A.example:80\" is no host name")
    );
}

fn leaves(value: &Value, pointer: &str, all: &mut Vec<String>) {
    match value {
        Value::Object(fields) => {
            fields.iter().for_each(|(key, inner)| leaves(inner, &format!("{pointer}/{}", key.replace('/', "~1")), all))
        }
        Value::Array(items) => {
            items.iter().enumerate().for_each(|(at, inner)| leaves(inner, &format!("{pointer}/{at}"), all))
        }
        _ => {}
    }
    all.push(pointer.to_owned());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, rng_seed: RngSeed::Fixed(42), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn whatever_a_route_says_agents_take_the_objects_and_no_text_is_a_command(
        case in 0..CASES.len(),
        edits in prop::collection::vec((any::<prop::sample::Index>(), prop_oneof![
            r"[/a*.%(\\\n:é ]{0,6}".prop_map(Value::from),
            Just(json!("/%ENVIRONMENT(A)%")),
            prop::sample::select(vec![json!(0), json!(-1), json!(4_294_967_295_u32), json!(null), json!([]), json!({}), json!("Exact"), json!("host")]),
        ]), 1..4),
    ) {
        let mut values = Value::from(objects_of(CASES[case]));
        let mut pointers = Vec::new();
        for (at, value) in values.as_array().unwrap().iter().enumerate().filter(|(_, it)| it["kind"].as_str().unwrap().ends_with("Route")) {
            leaves(&value["spec"], &format!("/{at}/spec"), &mut pointers);
        }
        for (index, new) in edits {
            values.pointer_mut(index.get::<String>(&pointers)).into_iter().for_each(|old| *old = new.clone());
        }
        let (values, options) = (values.as_array().unwrap(), options(|_| {}));
        let after_change = made(&plan_after(plan_of(&objects_of(CASES[case]), &options).0, values, &options).0);
        let (made, mut pointers) = (made(&plan_of(values, &options).0), Vec::new());
        prop_assert_eq!(&after_change, &made, "an earlier plan must not show");
        leaves(&made, "", &mut pointers);
        for pointer in pointers.iter().filter(|it| it.ends_with("/header/value")) {
            let text = made.pointer(pointer).unwrap().as_str().unwrap();
            prop_assert!(!text.replace("%%", "").contains(['%', '\n']), "{text}");
        }
    }
}
