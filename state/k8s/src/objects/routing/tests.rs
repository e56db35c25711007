mod tenants;

use serde_json::json;

use super::*;
use crate::Document;

fn ingress() -> Value {
    let path =
        json!({"path": "/a", "pathType": "Prefix", "backend": {"service": {"name": "web", "port": {"number": 80}}}});
    json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"namespace": "shop", "name": "web", "annotations": {}},
        "spec": {
            "ingressClassName": "cilium", "rules": [{"host": "*.shop.example", "http": {"paths": [path]}}],
            "tls": [{"hosts": ["*.shop.example"], "secretName": "cert"}],
        },
    })
}

fn options(change: impl FnOnce(&mut gateway::Options)) -> ParseOptions {
    let mut gateway = gateway::Options { enable_ingress_controller: true, ..Default::default() };
    change(&mut gateway);
    ParseOptions { gateway: Some(gateway), ..ParseOptions::new("east") }
}

fn verdict(object: &Value, options: &ParseOptions) -> Verdict {
    crate::parse(&Document::of_api(object.clone()), options).1
}

/// The plan for some objects. Each object of it must be valid.
fn plan(objects: &[Value], options: &ParseOptions) -> gateway::Plan {
    plan_after(gateway::Plan::default(), objects, options)
}

fn plan_after(earlier: gateway::Plan, objects: &[Value], options: &ParseOptions) -> gateway::Plan {
    let row = |object| match verdict(object, options) {
        Verdict::Taken(object, _) => {
            if let Object::Routing(row) = *object {
                Some(row)
            } else {
                None
            }
        }
        _ => None,
    };
    let rows: Vec<_> = objects.iter().filter_map(row).collect();
    let lookup = crate::generated::InDirectory { given: &crate::Objects::new(), derived: None };
    let plan = gateway::plan(
        earlier,
        rows.iter(),
        [].into_iter(),
        (Vec::new(), &lookup),
        options.gateway.as_ref().unwrap(),
        "kube-system",
    );
    for made in plan.objects.iter().map(|it| &**it).chain(&plan.shared_service) {
        let found = verdict(made, options);
        assert!(matches!(found, Verdict::Taken(..)), "{found:?} for {made} of {objects:?}");
    }
    plan
}

const PATH: &str = "/spec/rules/0/http/paths/0";

#[test]
fn a_mistake_is_named_unless_the_ingress_is_not_ours() {
    for (pointer, field, value, expected) in [
        ("/spec/rules/0", "host", json!("shop.example:80"), "spec.rules[0].host: \"shop.example:80\" is no host name"),
        (PATH, "path", json!("/a?b"), "paths[0].path: \"/a?b\" must begin with /"),
        (PATH, "pathType", json!("prefix"), "paths[0].pathType: \"prefix\" is none of"),
        (PATH, "backend", json!({"resource": {"kind": "Bucket", "name": "a"}}), "service is required"),
        (PATH, "backend", json!({"service": {"name": "a", "port": {"name": "a:b"}}}), "service.port: a number"),
        ("/spec/tls/0", "secretName", json!("bank/cert"), "no Secret can be named"),
        ("/metadata/annotations", "ingress.cilium.io/loadbalancer-mode", json!("both"), "is not dedicated or shared"),
        ("/metadata/annotations", "io.cilium.ingress/tls-passthrough", json!("true"), "Envoy sees no path"),
        ("", "apiVersion", json!("extensions/v1beta1"), "write apiVersion: networking.k8s.io/v1"),
    ] {
        let mut object = ingress();
        object.pointer_mut(pointer).unwrap()[field] = value;
        let found = verdict(&object, &options(|_| {}));
        assert!(matches!(&found, Verdict::Refused(why) if why.to_string().contains(expected)), "{expected}: {found:?}");
        object["spec"]["ingressClassName"] = "nginx".into();
        assert_eq!(verdict(&object, &options(|_| {})), Verdict::NotOurs);
    }
    let unserved = verdict(&ingress(), &options(gateway::Options::turn_off));
    assert!(matches!(&unserved, Verdict::WithoutEffect(why) if why.rule.contains("--enable-ingress-controller")));
}

#[test]
fn options_and_annotations_reach_the_objects() {
    let annotated = |name: &str, annotations: &[(&str, &str)]| {
        let mut object = ingress();
        (object["metadata"]["name"], object["spec"]["tls"][0]["secretName"]) = (name.into(), Value::Null);
        for (key, value) in annotations {
            object["metadata"]["annotations"][format!("ingress.cilium.io/{key}")] = (*value).into();
        }
        object
    };
    let all =
        [("service-type", "NodePort"), ("secure-node-port", "30443"), ("service-external-traffic-policy", "Local")];
    let with_default = options(|it| {
        (it.ingress_default_secret_namespace, it.ingress_default_secret_name) =
            (Some("certs".into()), Some("any".into()));
        (it.enable_ingress_proxy_protocol, it.ingress_default_xff_num_trusted_hops) = (true, 2);
    });
    let made = plan(&[annotated(&["a.b"; 60].join("-"), &all)], &with_default).objects;
    let (config, service) = (made[0].to_string(), &made[2]);
    for part in ["CiliumClusterwideEnvoyConfig", "certs/any", "ProxyProtocol", "\"xff_num_trusted_hops\":2"] {
        assert!(config.contains(part), "{part}: {config}");
    }
    assert_eq!(service["metadata"]["name"].as_str().unwrap().len(), 63);
    let spec = &service["spec"];
    assert_eq!(
        [&spec["type"], &spec["ports"][1]["nodePort"], &spec["externalTrafficPolicy"]],
        [&json!("NodePort"), &json!(30443), &json!("Local")]
    );

    let objects = [annotated("a", &[]), annotated("b", &[]), annotated("c", &[("host-listener-port", "8081")])];
    let on_host = plan(&objects, &options(|it| it.ingress_hostnetwork_enabled = true));
    assert_eq!(Vec::from_iter(on_host.served.iter().map(|it| &*it.name)), ["a", "c"]);
    assert!(
        on_host.problems.iter().any(|it| &*it.name == "b" && it.message.contains("8080 is for the Ingress shop/a"))
    );
}

#[test]
fn the_shared_object_fits_kubernetes_and_older_ingresses_keep_their_room() {
    let numbered = |at: usize| {
        let mut object = ingress();
        object["metadata"]["name"] = format!("web-{at:04}").into();
        object["spec"]["tls"][0]["hosts"][0] = format!("{at}.shop.example").into();
        object["spec"]["rules"][0]["host"] = format!("{at}.shop.example").into();
        object.pointer_mut(PATH).unwrap()["backend"]["service"]["name"] = format!("web-{at}").into();
        object
    };
    let made =
        plan(&Vec::from_iter((0..500).map(numbered)), &options(|it| it.ingress_default_lb_mode = "shared".into()));
    assert!(
        made.objects[0].to_string().len() < 1_400_000 && (400..500).contains(&made.served.len()),
        "{}",
        made.served.len()
    );
    assert_eq!(*made.problems[0].name, format!("web-{:04}", made.served.len()));
}

/// In the shared object, one that agents refuse would stop the changes of all Ingresses.
#[test]
fn whatever_an_ingress_says_its_objects_are_valid() {
    const PARTS: [&str; 18] =
        ["/", "a", ".", "*", "-", ":", "%ENVIRONMENT(A)%", "(", ")", "?", "#", " ", "\"", "\\", "é", "1", "{9}", "+"];
    let places = [
        "/spec/rules/0/host",
        "/spec/tls/0/hosts/0",
        "/spec/tls/0/secretName",
        "/metadata/name",
        "/metadata/namespace",
    ];
    let places =
        places.map(str::to_owned).into_iter().chain(["/path", "/backend/service/name"].map(|it| format!("{PATH}{it}")));
    let (places, mut state, mut served) = (Vec::from_iter(places), 40_u64, 0);
    let mut below = |limit: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) as usize % limit
    };
    for _ in 0..1500 {
        let mut object = ingress();
        object.pointer_mut(PATH).unwrap()["pathType"] = ["Exact", "Prefix", "ImplementationSpecific"][below(3)].into();
        *object.pointer_mut(&places[below(places.len())]).unwrap() =
            (0..below(5)).map(|_| PARTS[below(PARTS.len())]).collect::<String>().into();
        let mode = ["shared", "dedicated"][below(2)];
        served += plan(&[object], &options(|it| it.ingress_default_lb_mode = mode.to_owned())).served.len();
    }
    assert!((100..1400).contains(&served), "{served}");
}
