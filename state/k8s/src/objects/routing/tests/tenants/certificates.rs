//! Which certificate a host gets.

use super::*;

#[test]
fn a_host_is_served_with_the_certificate_of_its_owner() {
    let second = of("b", "b.apps.test", Some("*.apps.test"));
    for certified in ["*.apps.test", "b.apps.test"] {
        let made = plan(&[of("a", "a.apps.test", Some(certified)), second.clone()], &shared());
        assert!(chain(&made, "b.apps.test").is_some_and(|chain| chain.contains("b/cert")), "beside {certified}");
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
fn a_hosts_filter_chain_is_the_same_beside_another_namespaces_wildcard() {
    let own = of("b", "b.apps.test", Some("*.apps.test"));
    let beside = chain(&plan(&[of("a", "a.apps.test", Some("*.apps.test")), own.clone()], &shared()), "b.apps.test");
    assert!(beside.is_some() && beside == chain(&plan(&[own], &shared()), "b.apps.test"));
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
