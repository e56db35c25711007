//! Who loses when the shared object is full.

use super::*;

#[test]
fn the_largest_namespace_loses_its_room() {
    let hosts = (0..1500).map(|number| format!("{number}.a.test"));
    let all: Vec<_> =
        hosts.map(|host| of("a", &host, Some(&host))).chain([of("b", "b.test", Some("b.test"))]).collect();
    assert_eq!(losers(&plan(&all, &shared())), ["a"]);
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
