//! Namespaces with shared Ingresses. The namespace `a` has the older ones.

use serde_json::{Value, json};

use super::{ingress, options, plan, plan_after};
use crate::ParseOptions;

fn shared() -> ParseOptions {
    options(|it| it.ingress_default_lb_mode = "shared".into())
}

fn of(namespace: &str, host: &str, certified: Option<&str>) -> Value {
    let mut object = ingress();
    object["metadata"] = json!({"namespace": namespace, "name": host.replace('*', "any"), "annotations": {}});
    object["spec"]["rules"][0]["host"] = host.into();
    object["spec"]["tls"] = certified.iter().map(|host| json!({"hosts": [host], "secretName": "cert"})).collect();
    object
}

/// The filter chain for this very name.
fn chain(plan: &gateway::Plan, name: &str) -> Option<String> {
    let chains = plan.objects[0]["spec"]["resources"][0]["filter_chains"].as_array().unwrap();
    chains.iter().find(|chain| chain["filter_chain_match"]["server_names"][0] == name).map(Value::to_string)
}

fn losers(plan: &gateway::Plan) -> Vec<&str> {
    let mut namespaces = Vec::from_iter(plan.problems.iter().map(|problem| &*problem.namespace));
    namespaces.dedup();
    namespaces
}

#[test]
fn a_host_is_served_with_the_certificate_of_its_owner() {
    let second = of("b", "b.apps.test", Some("*.apps.test"));
    for certified in ["*.apps.test", "b.apps.test"] {
        let made = plan(&[of("a", "a.apps.test", Some(certified)), second.clone()], &shared());
        assert!(chain(&made, "b.apps.test").is_some_and(|chain| chain.contains("b/cert")), "beside {certified}");
    }
}

#[test]
fn a_younger_ingress_takes_no_host() {
    let mut by_default = of("a", "unused.test", Some("a.apps.test"));
    by_default["spec"]["defaultBackend"] = json!({"service": {"name": "web", "port": {"number": 80}}});
    assert_eq!(losers(&plan(&[by_default, of("b", "a.apps.test", None)], &shared())), ["b"]);

    let mut passing = of("b", "*.apps.test", None);
    passing["metadata"]["annotations"]["ingress.cilium.io/tls-passthrough"] = "enabled".into();
    passing["spec"]["rules"][0]["http"]["paths"][0]["path"] = "/".into();
    let made = plan(&[of("a", "a.apps.test", None), passing], &shared());
    assert!(chain(&made, "a.apps.test").is_some_and(|chain| !chain.contains("b:web")), "{}", made.objects[0]);
}

#[test]
fn an_older_ingress_takes_no_host_that_is_served_also_from_the_next_operator() {
    let operator = |written: &[&Value]| {
        let mut first = gateway::Plan::default();
        first.holders = Some(gateway::Holders::in_objects(written.iter().copied()));
        first
    };
    let first = plan_after(operator(&[]), &[of("b", "shop.test", None)], &shared());
    let (next, both) = (operator(&[&first.objects[0]]), [of("a", "shop.test", None), of("b", "shop.test", None)]);
    for earlier in [first, next] {
        assert_eq!(losers(&plan_after(earlier, &both, &shared())), ["a"]);
    }
    assert_eq!(losers(&plan(&both, &shared())), ["b"], "without a memory the age counts");
}

#[test]
fn the_largest_namespace_loses_its_room() {
    let hosts = (0..1500).map(|number| format!("{number}.a.test"));
    let all: Vec<_> =
        hosts.map(|host| of("a", &host, Some(&host))).chain([of("b", "b.test", Some("b.test"))]).collect();
    assert_eq!(losers(&plan(&all, &shared())), ["a"]);
}

#[test]
fn a_guarded_path_is_closed_in_every_spelling() {
    let nginx = "nginx.ingress.kubernetes.io";
    for (kind, key, value) in [
        ("Prefix", format!("{nginx}/auth-url"), "http://login"),
        ("ImplementationSpecific", "ingress.kubernetes.io/whitelist-source-range".to_owned(), "192.0.2.0/24"),
        ("Prefix", format!("{nginx}/configuration-snippet"), "deny all;"),
    ] {
        let mut guarded = of("a", "a.test", None);
        guarded["metadata"]["annotations"][&key] = value.into();
        guarded["spec"]["rules"][0]["http"]["paths"][0]["pathType"] = kind.into();
        let made = plan(&[guarded], &shared());
        let routes = made.objects[0]["spec"]["resources"][1]["virtual_hosts"][0]["routes"].as_array().unwrap();
        let closes = |path: &str| {
            let denials = routes.iter().filter(|route| route["direct_response"]["status"] == 403);
            let mut patterns = denials.filter_map(|route| route["match"]["safe_regex"]["regex"].as_str());
            patterns.any(|pattern| regex::Regex::new(&format!("^(?:{pattern})$")).unwrap().is_match(path))
        };
        assert!(["/a/users", "//a/users", "/a%2fusers", "/a;x"].into_iter().all(closes), "{key}: {routes:?}");
        assert!(!closes("/b/a"), "{key}");
    }
}
