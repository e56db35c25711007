//! Who holds a host or a port.

use super::*;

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

#[test]
fn a_host_that_passes_tls_on_gives_its_plain_requests_to_no_other_namespace() {
    let mut passing = at(of("a", "bank.apps.test", None), "Prefix", "/");
    passing["metadata"]["annotations"]["ingress.cilium.io/tls-passthrough"] = "enabled".into();
    let made = plan(&[passing, at(of("b", "*.apps.test", None), "Prefix", "/")], &shared());
    assert!(answer(&made.objects[0], "shop.apps.test", "/").starts_with("b:"));
    assert_eq!(answer(&made.objects[0], "bank.apps.test", "/"), "404");
}

#[test]
fn an_empty_port_takes_no_host_from_a_wildcard() {
    let mut for_all = at(of("b", "all", None), "Prefix", "/");
    for_all["spec"]["rules"][0]["host"].take();
    let made = plan(&[at(of("a", "*.apps.test", None), "Prefix", "/"), for_all], &shared());
    assert!(answer(&made.objects[0], "x.apps.test:", "/").starts_with("a:"));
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
