//! Namespaces with shared Ingresses. The namespace `a` has the older ones.

use serde_json::{Value, json};

use super::{ingress, options, plan, plan_after, verdict};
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

/// Where a request without TLS goes in a CiliumEnvoyConfig, by Envoy's rules: a cluster, or a status.
fn answer(config: &Value, host: &str, path: &str) -> String {
    let hosts = config["spec"]["resources"][1]["virtual_hosts"].as_array().unwrap();
    let named = |name: &str| hosts.iter().find(|host| host["domains"].as_array().unwrap().contains(&name.into()));
    let wildcard = format!("*.{}", host.split_once('.').unwrap().1);
    let routes = [host, &wildcard, "*"].into_iter().find_map(named).unwrap()["routes"].as_array().unwrap();
    let matches = |route: &&Value| {
        let text = |pointer| route["match"].pointer(pointer).and_then(Value::as_str);
        let fits = |pattern, text| regex::Regex::new(&format!("^(?:{pattern})$")).unwrap().is_match(text);
        if text("/headers/0/string_match/safe_regex/regex").is_some_and(|pattern| !fits(pattern, host)) {
            return false;
        }
        text("/prefix").is_some()
            || text("/path_separated_prefix")
                .is_some_and(|prefix| format!("{path}/").starts_with(&format!("{prefix}/")))
            || text("/safe_regex/regex").is_some_and(|pattern| fits(pattern, path))
    };
    let Some(route) = routes.iter().find(matches) else { return "404".to_owned() };
    route["route"]["cluster"].as_str().map_or_else(|| route["direct_response"]["status"].to_string(), str::to_owned)
}

fn at(mut object: Value, kind: &str, path: &str) -> Value {
    object["metadata"]["name"] = format!("of-{}", path.len()).into();
    object["spec"]["rules"][0]["http"]["paths"][0]["pathType"] = kind.into();
    object["spec"]["rules"][0]["http"]["paths"][0]["path"] = path.into();
    object
}

fn guarded(mut object: Value) -> Value {
    object["metadata"]["annotations"]["nginx.ingress.kubernetes.io/auth-url"] = "http://login".into();
    object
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

#[test]
fn a_younger_wildcard_leaves_an_older_host_its_certificate() {
    let wide = of("b", "*.apps.test", Some("*.apps.test"));
    let made = plan(&[of("a", "a.apps.test", Some("*.apps.test")), wide.clone()], &shared());
    assert!(chain(&made, "a.apps.test").is_some_and(|chain| chain.contains("a/cert")), "{}", made.objects[0]);
    assert!(chain(&made, "*.apps.test").is_some_and(|chain| chain.contains("b/cert")), "{}", made.objects[0]);

    let without_own = [of("a", "other.test", Some("*.apps.test")), of("a", "a.apps.test", None), wide];
    let made = plan(&without_own, &shared());
    assert!(chain(&made, "*.apps.test").is_some_and(|chain| chain.contains("a/cert")), "{}", made.objects[0]);
    assert_eq!(losers(&made), ["b"]);
}

#[test]
fn a_host_of_a_default_backend_gets_no_wider_rule_of_another_namespace() {
    let by_default = |namespace, hosts: [&str; 2]| {
        let mut object = of(namespace, "default", None);
        let backend = json!({"service": {"name": "web", "port": {"number": 80}}});
        object["spec"] = json!({"ingressClassName": "cilium", "defaultBackend": backend, "tls": [{"hosts": hosts, "secretName": "cert"}]});
        object
    };
    let mut for_all = of("c", "all", None);
    for_all["spec"]["rules"][0]["host"].take();
    let all = [
        by_default("a", ["a.test", "www.a.test"]),
        by_default("b", ["b.test", "www.b.test"]),
        for_all,
        of("d", "*.test", None),
    ];
    let made = plan(&all, &shared());
    for (host, namespace) in
        [("a.test", "a:"), ("www.a.test", "a:"), ("b.test", "b:"), ("c.example", "c:"), ("d.test", "d:")]
    {
        let cluster = answer(&made.objects[0], host, "/a");
        assert!(cluster.starts_with(namespace), "{host} goes to {cluster}");
    }
}

#[test]
fn only_a_path_within_a_guarded_one_opens_it_at_any_address() {
    let site = || of("a", "a.test", None);
    let all = [
        at(site(), "ImplementationSpecific", "/.*"),
        guarded(at(site(), "Prefix", "/admin")),
        at(site(), "Prefix", "/admin/help"),
    ];
    let made = plan(&all, &shared());
    assert_eq!(
        ["/admin/x", "/admin/help", "/x"].map(|path| answer(&made.objects[0], "a.test", path) == "403"),
        [true, false, false]
    );

    let made = plan(&all, &options(|_| {}));
    let configs = Vec::from_iter(made.objects.iter().filter(|object| object["kind"] == "CiliumEnvoyConfig"));
    assert_eq!(Vec::from_iter(configs.iter().map(|config| answer(config, "a.test", "/admin/x"))), ["403"; 3]);
    assert_eq!(configs.iter().filter(|config| answer(config, "a.test", "/x").starts_with("a:")).count(), 1);
}

#[test]
fn a_refused_ingress_says_that_its_guard_is_missing() {
    let found = verdict(&guarded(at(of("a", "a.test", None), "ImplementationSpecific", "/(")), &shared());
    assert!(format!("{found:?}").contains("auth-url guards NOTHING"), "{found:?}");
}

#[test]
fn a_hosts_filter_chain_is_the_same_beside_another_namespaces_wildcard() {
    let own = of("b", "b.apps.test", Some("*.apps.test"));
    let beside = chain(&plan(&[of("a", "a.apps.test", Some("*.apps.test")), own.clone()], &shared()), "b.apps.test");
    assert!(beside.is_some() && beside == chain(&plan(&[own], &shared()), "b.apps.test"));
}

#[test]
fn an_ingress_that_loses_its_room_opens_no_path_and_gives_no_host_away() {
    let mut all = vec![at(of("a", "0.test", None), "Prefix", "/")];
    all[0]["metadata"]["name"] = "0".into();
    all.extend((1..1500).map(|number| format!("{number}.test")).map(|host| of("a", &host, Some(&host))));
    all.extend([guarded(at(of("a", "0.test", None), "Prefix", "/admin")), of("b", "999.test", None)]);
    let made = plan(&all, &shared());
    assert_eq!(answer(&made.objects[0], "0.test", "/admin"), "403");
    assert!(!made.objects[0].to_string().contains("999.test"), "it has room, or goes to the other namespace");
}

#[test]
fn rules_without_a_host_are_not_copied_for_each_wildcard() {
    let mut for_all = at(of("a", "all", None), "Prefix", "/everywhere");
    for_all["spec"]["rules"][0]["host"].take();
    let all = [for_all, of("b", "*.one.test", None), of("b", "*.two.test", None)];
    let made = &plan(&all, &shared()).objects[0];
    assert_eq!(made.to_string().matches("/everywhere").count(), 1);
    assert_eq!(answer(made, "x.one.test", "/everywhere"), "404");
    assert!(answer(made, "x.two.test", "/a").starts_with("b:"));
    assert!(answer(made, "x.y.one.test", "/everywhere").starts_with("a:"));
}

#[test]
fn a_port_of_the_nodes_stays_with_its_holder_and_goes_to_the_oldest() {
    let on_host = options(|it| it.ingress_hostnetwork_enabled = true);
    let with = |namespace, mode: &str, created: &str| {
        let mut object = of(namespace, "shop.test", None);
        object["metadata"]["annotations"]["ingress.cilium.io/loadbalancer-mode"] = mode.into();
        object["metadata"]["creationTimestamp"] = format!("{created}-01-01T00:00:00Z").into();
        object
    };
    assert_eq!(losers(&plan(&[with("a", "dedicated", "2020"), with("b", "shared", "2021")], &on_host)), ["b"]);

    let mut operator = gateway::Plan::default();
    let served = plan(&[with("b", "dedicated", "2021")], &on_host);
    operator.holders = Some(gateway::Holders::in_objects(served.objects.iter().map(|object| &**object)));
    let both = [with("a", "dedicated", "2020"), with("b", "dedicated", "2021")];
    let next = plan_after(operator, &both, &on_host);
    assert_eq!(losers(&next), ["a"]);
    assert_eq!(losers(&plan_after(next, &both, &on_host)), ["a"]);
}

/// Regression: the check for newer defaults took the field out, and all that came after it.
#[test]
fn older_defaults_serve_an_unlisted_field_as_it_is() {
    let cluster = json!({
        "@type": xds::Kind::Cluster.url(), "name": "web", "ring_hash_lb_config": {"minimum_ring_size": 100_000}, "type": "EDS",
    });
    let object = json!({
        "apiVersion": "cilium.io/v2", "kind": "CiliumEnvoyConfig", "metadata": {"namespace": "a", "name": "web"}, "spec": {"resources": [cluster]},
    });
    let older = ParseOptions { defaults: model::Defaults::V0_3, ..shared() };
    let crate::Verdict::Taken(taken, _) = verdict(&object, &older) else { panic!("it is refused") };
    let crate::Object::Routing(row) = *taken else { panic!("it is no configuration") };
    assert_eq!(serde_json::from_str::<Value>(&row.config().unwrap().resources).unwrap(), json!([cluster]));
}

#[test]
fn costly_expressions_close_only_the_shared_ingresses_of_their_namespace() {
    let costly = |number: usize| {
        let mut object = at(of("b", &format!("{number}.test"), None), "ImplementationSpecific", "/");
        object["metadata"]["name"] = format!("of-{number}").into();
        let paths = &mut object["spec"]["rules"][0]["http"]["paths"];
        let path = |it: usize| {
            let mut path = paths[0].clone();
            path["path"] = format!("/{it}/[^/]{{1,255}}/[^/]{{1,255}}").into();
            path
        };
        *paths = (0..20).map(path).collect();
        object
    };
    let all: Vec<_> = [of("a", "shop.test", None)].into_iter().chain((0..100).map(costly)).collect();
    let made = plan(&all, &shared());
    assert_eq!(losers(&made), ["b"]);
    assert_eq!(made.objects[0]["metadata"]["annotations"][gateway::OWN_PERCENT], "0");
}

/// Hosts of the namespace `a`, each with an Ingress of 20 paths.
fn many_paths(hosts: usize) -> Vec<Value> {
    let one = |number: usize| {
        let mut object = of("a", &format!("h{number:03}.test"), None);
        let paths = &mut object["spec"]["rules"][0]["http"]["paths"];
        let path = |it: usize| {
            let mut path = paths[0].clone();
            path["path"] = format!("/{it}").into();
            path
        };
        *paths = (0..20).map(path).collect();
        object
    };
    (0..hosts).map(one).collect()
}

#[test]
fn the_first_certificate_takes_no_room_from_another_namespace() {
    let left_out = |certified| {
        let all = [many_paths(300), vec![of("b", "shop.test", certified)]].concat();
        plan(&all, &shared()).problems.len()
    };
    assert!(left_out(None).abs_diff(left_out(Some("shop.test"))) <= 1);
}

#[test]
fn a_host_without_room_goes_to_no_wider_rule() {
    let mut for_all = at(of("b", "all", None), "Prefix", "/");
    for_all["spec"]["rules"][0]["host"].take();
    let mut passing = of("b", "*.test", None);
    passing["metadata"]["annotations"]["ingress.cilium.io/tls-passthrough"] = "enabled".into();
    passing["spec"]["rules"][0]["http"]["paths"][0]["path"] = "/".into();
    passing["spec"]["rules"][0]["http"]["paths"][0]["pathType"] = "Prefix".into();
    let made = plan(&[many_paths(400), vec![for_all, passing]].concat(), &shared());
    assert_eq!(losers(&made), ["a"]);
    assert_eq!(answer(&made.objects[0], "h399.test", "/1"), "404");
    assert!(chain(&made, "h399.test").is_some_and(|chain| !chain.contains("b:")));
}

/// A rule that names its listener gets a whole copy.
#[test]
fn the_shared_object_has_its_size_though_its_namespace_does_not_pay() {
    let made = plan(&many_paths(10), &shared());
    let crate::Verdict::Taken(taken, _) = verdict(&made.objects[0], &shared()) else { panic!("it is refused") };
    let crate::Object::Routing(row) = *taken else { panic!("it is no configuration") };
    let config = row.config().unwrap();
    assert!(config.tenants_memory == 0 && config.memory > 200_000, "{}", config.memory);
}

#[test]
fn a_host_that_passes_tls_on_gives_its_plain_requests_to_no_other_namespace() {
    let mut passing = at(of("a", "bank.apps.test", None), "Prefix", "/");
    passing["metadata"]["annotations"]["ingress.cilium.io/tls-passthrough"] = "enabled".into();
    let made = plan(&[passing, at(of("b", "*.apps.test", None), "Prefix", "/")], &shared());
    assert!(answer(&made.objects[0], "shop.apps.test", "/").starts_with("b:"));
    assert_eq!(answer(&made.objects[0], "bank.apps.test", "/"), "404");
}

#[test]
fn a_wildcard_of_another_namespace_takes_no_host_from_a_wider_certificate_of_its_owner() {
    let mut passing = at(of("b", "*.apps.test", None), "Prefix", "/");
    passing["metadata"]["annotations"]["ingress.cilium.io/tls-passthrough"] = "enabled".into();
    for rival in [of("b", "b.apps.test", Some("*.apps.test")), passing] {
        let made = plan(&[of("a", "a.test", Some("*.test")), of("a", "shop.apps.test", None), rival], &shared());
        assert!(chain(&made, "shop.apps.test").is_some_and(|chain| chain.contains("a/cert")));
    }
}

#[test]
fn a_long_closed_path_makes_no_expression_that_envoy_refuses() {
    let made = plan(&[guarded(at(of("a", "a.test", None), "Prefix", &"/a".repeat(12_000)))], &shared());
    let routes = made.objects[0]["spec"]["resources"][1]["virtual_hosts"][0]["routes"].as_array().unwrap();
    let pattern = routes.iter().find_map(|route| route["match"]["safe_regex"]["regex"].as_str()).unwrap();
    assert!(pattern.parse::<model::HttpPattern>().unwrap().fits_envoy());
}

#[test]
fn a_host_has_the_wildcard_certificate_of_its_namespace_though_an_older_one_names_the_same() {
    for certified in ["*.apps.test", "api.apps.test"] {
        let own = [of("b", "www.apps.test", Some("*.apps.test")), of("b", "api.apps.test", None)];
        let made = plan(&[&[of("a", "a.test", Some(certified))][..], &own].concat(), &shared());
        assert!(chain(&made, "api.apps.test").is_some_and(|chain| chain.contains("b/cert")), "beside {certified}");
    }
}

#[test]
fn a_rule_for_a_wildcard_takes_no_certificate_at_the_next_plan() {
    let objects =
        [at(of("a", "www.apps.test", Some("*.apps.test")), "Prefix", "/"), of("b", "*.apps.test", Some("*.apps.test"))];
    let mut made = gateway::Plan::default();
    made.holders = Some(gateway::Holders::default());
    for _ in 0..3 {
        made = plan_after(made, &objects, &shared());
        assert!(chain(&made, "www.apps.test").is_some_and(|chain| chain.contains("a/cert")));
        assert_eq!(answer(&made.objects[0], "www.apps.test", "/"), "null", "it is not redirected");
    }
}

#[test]
fn a_rule_for_a_wildcard_has_its_certificate_though_an_older_ingress_names_one_for_a_host_within() {
    let made = plan(&[of("a", "a.test", Some("x.apps.test")), of("b", "*.apps.test", Some("*.apps.test"))], &shared());
    assert!(chain(&made, "x.apps.test").is_some_and(|chain| chain.contains("b/cert")), "{}", made.objects[0]);
}

/// Envoy ends the connections of a chain that goes.
#[test]
fn a_host_has_the_same_chain_with_and_without_another_namespace() {
    let own = [of("b", "www.apps.test", Some("*.apps.test")), of("b", "api.apps.test", None)];
    let beside = [&[of("a", "a.apps.test", Some("*.apps.test"))][..], &own].concat();
    for host in ["www.apps.test", "api.apps.test"] {
        let [alone, beside] = [&own[..], &beside].map(|all| chain(&plan(all, &shared()), host));
        assert!(alone.is_some() && alone == beside, "{host}");
    }
}

#[test]
fn an_empty_port_takes_no_host_from_a_wildcard() {
    let mut for_all = at(of("b", "all", None), "Prefix", "/");
    for_all["spec"]["rules"][0]["host"].take();
    let made = plan(&[at(of("a", "*.apps.test", None), "Prefix", "/"), for_all], &shared());
    assert!(answer(&made.objects[0], "x.apps.test:", "/").starts_with("a:"));
}

#[test]
fn a_closed_path_is_closed_however_it_is_escaped() {
    for (kind, closed, asked) in [
        ("Prefix", "/api/admin", "/api/.%2fadmin/s"),
        ("Prefix", "/api/admin", "/.%2Fapi%2f./admin"),
        ("Prefix", "/v1/keys:list", "/v1/keys%3Alist/s"),
        ("Prefix", "/caf%C3%A9", "/caf%c3%a9/s"),
        ("ImplementationSpecific", "/@admin", "/%40admin/s"),
    ] {
        let open = at(of("a", "a.test", None), "ImplementationSpecific", "/(/|$)?(.*)(longer|)");
        let made = plan(&[open, guarded(at(of("a", "a.test", None), kind, closed))], &shared());
        assert_eq!(answer(&made.objects[0], "a.test", asked), "403", "{asked}");
        assert!(answer(&made.objects[0], "a.test", "/other").starts_with("a:"), "beside {closed}");
    }
}

/// The first plan of an operator that finds these objects, and Ingresses that it refuses.
fn new_operator(written: &[&Value], refused: &[&Value]) -> gateway::Plan {
    let mut holders = gateway::Holders::in_objects(written.iter().copied());
    holders.set_refused(refused.iter().filter_map(|object| crate::ingress_claims(object)).collect());
    let mut first = gateway::Plan::default();
    first.holders = Some(holders);
    first
}

#[test]
fn letters_that_the_api_server_escapes_count_as_it_stores_them() {
    let path = format!("/{}", "&".repeat(150_000));
    let made = plan(&[at(of("a", "a.test", None), "Prefix", &path), of("b", "b.test", None)], &shared());
    assert_eq!(losers(&made), ["a"]);
}

#[test]
fn older_defaults_count_escaped_letters_only_where_an_api_server_stores_them() {
    let path = format!("/{}", "&".repeat(300_000));
    let all = [at(of("a", "a.test", None), "Prefix", &path), of("b", "b.test", None)];
    let older = options(|it| {
        it.ingress_default_lb_mode = "shared".into();
        it.api.defaults = model::Defaults::V0_3;
    });
    assert_eq!(losers(&plan(&all, &older)), [""; 0]);
    assert_eq!(losers(&plan_after(new_operator(&[], &[]), &all, &older)), ["a"]);
}

#[test]
fn the_note_of_the_owners_fits_into_an_annotation() {
    let many = |number: usize| {
        let mut object = of("a", &format!("{number}.test"), None);
        let hosts = Vec::from_iter((0..1000).map(|it| format!("customer-{number}-{it}.sites.example.test")));
        object["spec"]["tls"] = json!([{"hosts": hosts}]);
        object["spec"]["defaultBackend"] = json!({"service": {"name": "web", "port": {"number": 80}}});
        object
    };
    let all: Vec<_> = (0..7).map(many).chain([of("b", "b.test", None)]).collect();
    let made = plan_after(new_operator(&[], &[]), &all, &shared());
    let annotations = made.objects[0]["metadata"]["annotations"].as_object().unwrap();
    assert!(annotations.values().map(|it| it.as_str().unwrap().len()).sum::<usize>() < 256 << 10);
    assert!(answer(&made.objects[0], "b.test", "/a").starts_with("b:"));
}

/// The estimate knows nothing of the chains that these hosts get for the certificate of their namespace.
#[test]
fn the_shared_object_fits_though_an_estimate_is_wrong() {
    let many = |number: usize| {
        let mut object = of("a", &format!("{number}.test"), None);
        object["spec"]["tls"] = json!([{"hosts": Vec::from_iter((0..1000).map(|it| format!("{number}-{it}.a.test")))}]);
        object["spec"]["defaultBackend"] = json!({"service": {"name": "web", "port": {"number": 80}}});
        object
    };
    let first = [of("a", "0.a.test", Some("*.a.test")), of("b", "b.test", None)];
    let made = plan(&Vec::from_iter(first.into_iter().chain((0..2).map(many))), &shared());
    assert!(made.objects[0].to_string().len() < 1536 << 10);
    assert!(answer(&made.objects[0], "b.test", "/a").starts_with("b:"));
}

#[test]
fn a_refused_ingress_keeps_its_host_and_its_port_over_restarts() {
    let on_host = options(|it| it.ingress_hostnetwork_enabled = true);
    let (owner, rival) = (of("b", "pay.test", None), of("a", "pay.test", None));
    for options in [shared(), on_host] {
        let mut object = plan_after(new_operator(&[], &[]), std::slice::from_ref(&owner), &options).objects.remove(0);
        for others in [&[][..], std::slice::from_ref(&rival)] {
            let made = plan_after(new_operator(&[&object], &[&owner]), others, &options);
            assert_eq!(losers(&made).len(), others.len());
            if !made.keeps(&object) {
                object = made.objects[0].clone();
            }
        }
        let repaired = plan_after(new_operator(&[&object], &[]), &[rival.clone(), owner.clone()], &options);
        assert_eq!(losers(&repaired), ["a"]);
    }
}

#[test]
fn an_object_of_a_namespace_holds_no_port() {
    let on_host = options(|it| it.ingress_hostnetwork_enabled = true);
    let mut forged = Value::clone(&plan(&[of("b", "b.test", None)], &on_host).objects[0]);
    forged["metadata"]["namespace"] = "b".into();
    let both = [of("a", "a.test", None), of("b", "b.test", None)];
    assert_eq!(losers(&plan_after(new_operator(&[&forged], &[]), &both, &on_host)), ["b"]);
}

#[test]
fn a_certificate_and_a_rule_for_all_hosts_make_an_owner() {
    let mut for_all = of("a", "all", Some("bank.test"));
    for_all["spec"]["rules"][0]["host"].take();
    assert_eq!(losers(&plan(&[for_all, of("b", "bank.test", None)], &shared())), ["b"]);
}

#[test]
fn too_many_closed_paths_close_their_hosts_without_expressions() {
    let mut closed = guarded(of("a", "a.test", None));
    let paths = &mut closed["spec"]["rules"][0]["http"]["paths"];
    let path = |it: usize| {
        let mut path = paths[0].clone();
        path["path"] = format!("/{it}{}", "/a".repeat(100)).into();
        path
    };
    *paths = (0..100).map(path).collect();
    let open = at(of("a", "a.test", None), "Prefix", "/");
    let made = plan(&[closed, open, of("a", "other.test", None)], &shared());
    assert!(!made.objects[0].to_string().contains("safe_regex"));
    assert_eq!(answer(&made.objects[0], "a.test", "//1/a"), "403");
    assert!(answer(&made.objects[0], "other.test", "/a").starts_with("a:"));
}

#[test]
fn source_ranges_go_to_a_load_balancer_with_their_policy_or_close_the_ingress() {
    let mut guarded = of("a", "a.test", None);
    guarded["metadata"]["annotations"] =
        json!({gateway::SOURCE_RANGES: "192.0.2.0/24", gateway::RANGES_POLICY: "deny"});
    let made = plan(std::slice::from_ref(&guarded), &options(|_| {}));
    assert_eq!(made.objects[2]["metadata"]["annotations"], guarded["metadata"]["annotations"]);
    assert!(answer(&made.objects[0], "a.test", "/a").starts_with("a:"));
    let on_host = options(|it| it.ingress_hostnetwork_enabled = true);
    for options in [shared(), on_host, options(|it| it.ingress_lb_annotation_prefixes.clear())] {
        assert_eq!(answer(&plan(std::slice::from_ref(&guarded), &options).objects[0], "a.test", "/a"), "403");
    }
    guarded["metadata"]["annotations"]["causeway/waive"] = "load-balancer-source-ranges".into();
    assert!(answer(&plan(&[guarded], &shared()).objects[0], "a.test", "/a").starts_with("a:"));
}

#[test]
fn a_request_for_a_host_that_passes_tls_on_is_misdirected_on_another_connection() {
    let mut passing = at(of("a", "bank.apps.test", None), "Prefix", "/");
    passing["metadata"]["annotations"]["ingress.cilium.io/tls-passthrough"] = "enabled".into();
    let mut made = Value::clone(&plan(&[passing, of("b", "b.apps.test", Some("*.apps.test"))], &shared()).objects[0]);
    made["spec"]["resources"].as_array_mut().unwrap().remove(1);
    assert_eq!(answer(&made, "bank.apps.test", "/"), "421");
}

#[test]
fn no_younger_ingress_of_another_namespace_gets_a_host_however_it_is_owned() {
    let backend = json!({"service": {"name": "web", "port": {"number": 80}}});
    let forms = |namespace: &str, host: &str, path: &str| {
        let http = json!({"paths": [{"path": path, "pathType": "Prefix", "backend": backend}]});
        let tls = json!([{"hosts": [host], "secretName": "cert"}]);
        let specs = [
            json!({"rules": [{"host": host, "http": http}]}),
            json!({"rules": [{"host": host}], "defaultBackend": backend}),
            json!({"rules": [{"host": host}, {"http": http}]}),
            json!({"tls": tls, "defaultBackend": backend}),
            json!({"tls": tls, "rules": [{"http": http}]}),
        ];
        specs.map(|spec| {
            let mut object = of(namespace, "any", None);
            object["metadata"]["annotations"]["ingress.cilium.io/force-https"] = "disabled".into();
            object["spec"] = spec;
            object["spec"]["ingressClassName"] = "cilium".into();
            object
        })
    };
    let rivals = ["shop.a.test", "*.a.test", "other.test"].map(|host| forms("b", host, "/login"));
    for owner in forms("a", "shop.a.test", "/") {
        for rival in rivals.as_flattened() {
            let made = plan(&[owner.clone(), rival.clone()], &shared());
            let found = answer(&made.objects[0], "shop.a.test", "/login");
            assert!(found.starts_with("a:"), "{found} for {} beside {}", owner["spec"], rival["spec"]);
        }
    }
}
