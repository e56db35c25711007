//! Paths whose guard is not understood.

use super::*;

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
fn a_long_closed_path_makes_no_expression_that_envoy_refuses() {
    let made = plan(&[guarded(at(of("a", "a.test", None), "Prefix", &"/a".repeat(12_000)))], &shared());
    let routes = made.objects[0]["spec"]["resources"][1]["virtual_hosts"][0]["routes"].as_array().unwrap();
    let pattern = routes.iter().find_map(|route| route["match"]["safe_regex"]["regex"].as_str()).unwrap();
    assert!(pattern.parse::<model::HttpPattern>().unwrap().fits_envoy());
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
