//! Namespaces that share a Gateway, or the ports of the nodes.

use super::*;

/// cilium/cilium#39974 is an object that grows too large for etcd. The greedy namespace is the older one.
#[test]
fn a_tenant_that_fills_a_port_loses_its_own_routes() {
    let header = json!([{"type": "RequestHeaderModifier", "requestHeaderModifier": {"set": [{"name": "a", "value": "x".repeat(4000)}]}}]);
    let large =
        |number: usize| json!({"hostnames": [format!("g{number}.shop.example")], "rules": [{"filters": header}]});
    // Its routes would be repeated for each host of the others.
    let wide = json!({"rules": [{"filters": header, "matches": Vec::from_iter((0..64).map(|it| json!({"path": {"value": format!("/{it}")}})))}]});
    for greedy in [Vec::from_iter((0..400).map(large)), vec![wide]] {
        let mut values = objects_of("http");
        values
            .extend(greedy.into_iter().enumerate().map(|(number, spec)| route("greedy", &format!("r{number}"), spec)));
        values.extend((0..100).map(|it| {
            let spec = json!({"hostnames": [format!("h{it}.shop.example")], "rules": [{"matches": [{"path": {"value": "/own"}}]}]});
            route(&format!("tenant-{}", it % 10), &format!("r{it}"), spec)
        }));
        let plan = plan_of(&values, &options(|_| {})).0;
        let losers: BTreeSet<_> = plan
            .statuses
            .iter()
            .filter(|it| it.value.to_string().contains("NoRoom"))
            .map(|it| &*it.namespace)
            .collect();
        assert_eq!(losers, ["greedy"].into());
        assert!(plan.objects.iter().all(|it| it.to_string().len() < 1_350_000));
    }
}

#[test]
fn a_route_without_host_names_pushes_out_no_older_one() {
    let header = json!([{"type": "RequestHeaderModifier", "requestHeaderModifier": {"set": [{"name": "a", "value": "x".repeat(4000)}]}}]);
    let matches = Vec::from_iter((0..2).map(|it| json!({"path": {"value": format!("/{it}")}})));
    let own = |it| json!({"hostnames": [format!("h{it}.shop.example")], "rules": [{"matches": [{"path": {"value": "/own"}}]}]});
    let mut values = objects_of("http");
    values.extend((0..300).map(|it| route("older", &format!("r{it}"), own(it))));
    values.push(route("younger", "wide", json!({"rules": [{"filters": header, "matches": matches}]})));
    let plan = plan_of(&values, &options(|_| {})).0;
    let losers = plan.statuses.iter().filter(|it| it.value.to_string().contains("NoRoom"));
    assert_eq!(Vec::from_iter(losers.map(|it| &*it.namespace)), ["younger"]);
}

/// A Gateway that admits all sets, and its class.
fn open_gateway(listeners: &Value) -> Vec<Value> {
    let mut values = objects_of("http");
    values.retain(|it| it["kind"] == "GatewayClass" || it["kind"] == "Service");
    let spec = json!({"gatewayClassName": "cilium", "allowedListeners": {"namespaces": {"from": "All"}}, "listeners": listeners});
    values.push(of_api("Gateway", "default", "open", &spec));
    values
}

fn of_api(kind: &str, namespace: &str, name: &str, spec: &Value) -> Value {
    json!({"apiVersion": "gateway.networking.k8s.io/v1", "kind": kind, "metadata": {"namespace": namespace, "name": name}, "spec": spec})
}

fn set(namespace: &str, name: &str, listeners: impl Iterator<Item = Value>) -> Value {
    let spec = json!({"parentRef": {"namespace": "default", "name": "open"}, "listeners": Vec::from_iter(listeners)});
    of_api("ListenerSet", namespace, name, &spec)
}

fn plain(port: u16) -> Value {
    json!({"name": format!("at-{port}"), "port": port, "protocol": "HTTP"})
}

fn with_status<'a>(plan: &'a gateway::Plan, part: &str) -> BTreeSet<&'a str> {
    plan.statuses.iter().filter(|it| it.value.to_string().contains(part)).map(|it| &*it.namespace).collect()
}

#[test]
fn sets_with_many_listeners_or_certificates_push_out_no_other_namespace() {
    let certified = |number: u16| {
        let tls = json!({"certificateRefs": Vec::from_iter((0..32).map(|it| json!({"name": format!("c{it}")})))});
        json!({"name": format!("h{number}"), "hostname": format!("h{number}.test"), "port": 443, "protocol": "HTTPS", "tls": tls})
    };
    let many = (0..5).map(|at| set("older", &format!("s{at}"), (1..=51).map(|it| plain(1000 + 100 * at + it))));
    for greedy in [many.collect(), vec![set("older", "s", (0..20).map(certified))]] {
        let values =
            [open_gateway(&json!([plain(80)])), greedy, vec![set("younger", "s", [plain(81)].into_iter())]].concat();
        assert_eq!(with_status(&plan_of(&values, &options(|_| {})).0, "256 listeners"), ["older"].into());
    }
}

fn secure(host: &str, secret: &str) -> Value {
    let name = host.split('.').next().filter(|name| *name != "*").unwrap_or("all");
    let routes = json!({"namespaces": {"from": "All"}});
    json!({"name": name, "hostname": host, "port": 443, "protocol": "HTTPS", "tls": {"certificateRefs": [{"name": secret}]}, "allowedRoutes": routes})
}

#[test]
fn a_namespace_pays_for_the_listeners_of_its_sets() {
    let long = vec!["x".repeat(58); 3].join(".");
    let sets = |suffix: &str, secret: &str| {
        let listeners = |at| (0..60).map(move |it| secure(&format!("s{at}-{it}.{suffix}"), secret));
        Vec::from_iter((0..4).map(|at| set("guest", &format!("s{at}"), listeners(at))))
    };
    let routes = |namespace: &str, count: usize| {
        let header = json!({"set": [{"name": "a", "value": "x".repeat(4000)}]});
        let rules = json!([{"filters": [{"type": "RequestHeaderModifier", "requestHeaderModifier": header}]}]);
        let parents = json!([{"namespace": "default", "name": "open"}]);
        let spec =
            |at| json!({"parentRefs": parents, "hostnames": [format!("{namespace}{at}.own.test")], "rules": rules});
        Vec::from_iter((0..count).map(|at| of_api("HTTPRoute", namespace, &format!("r{at}"), &spec(at))))
    };
    let gateway = open_gateway(&json!([secure("*.own.test", "own")]));
    for (of_guest, own_routes) in [(sets(&long, &long), 180), ([sets("test", "a"), routes("guest", 120)].concat(), 135)]
    {
        let plan = plan_of(&[gateway.clone(), routes("older", own_routes), of_guest].concat(), &options(|_| {})).0;
        let losers = &with_status(&plan, "NoRoom") | &with_status(&plan, "256 listeners");
        assert_eq!(losers, ["guest"].into());
    }
}

#[test]
fn no_route_says_where_a_message_ends() {
    for (kind, field) in
        [("RequestHeaderModifier", "requestHeaderModifier"), ("ResponseHeaderModifier", "responseHeaderModifier")]
    {
        for (verb, name) in [("set", "Content-Length"), ("add", "transfer-encoding"), ("set", "Upgrade")] {
            let filter = json!({"type": kind, field: {verb: [{"name": name, "value": "0"}]}});
            let mut values = objects_of("http");
            values.push(route("guest", "r", json!({"rules": [{"filters": [filter]}]})));
            let plan = plan_of(&values, &options(|_| {})).0;
            assert_eq!(with_status(&plan, "says where a message ends"), ["guest"].into(), "{kind} {name}");
            assert!(!made(&plan).to_string().to_lowercase().contains(&format!(r#""key":"{}""#, name.to_lowercase())));
        }
    }
}

#[test]
fn the_object_of_a_gateway_with_a_long_name_tells_whose_it_is() {
    let mut values = open_gateway(&json!([plain(80)]));
    values.last_mut().unwrap()["metadata"]["name"] = "x".repeat(240).into();
    let plan = plan_of(&values, &options(|_| {})).0;
    let config = plan.objects.iter().find(|object| object["kind"] == "CiliumClusterwideEnvoyConfig").unwrap();
    let name =
        model::EnvoyConfigName { namespace: "".into(), name: config["metadata"]["name"].as_str().unwrap().into() };
    assert_eq!((name.name.len(), name.made_for()), (253, Some("default")));
}

#[test]
fn a_guest_adds_no_port_to_a_shared_address() {
    let mut values = open_gateway(&json!([plain(80)]));
    values.last_mut().unwrap()["spec"]["infrastructure"] =
        json!({"annotations": {"lbipam.cilium.io/sharing-key": "k"}});
    values.extend([set("guest", "s", [plain(2222)].into_iter()), set("default", "s", [plain(81)].into_iter())]);
    let ports = |plan: &gateway::Plan| {
        let service = plan.objects.iter().find(|object| object["kind"] == "Service").unwrap();
        Vec::from_iter(service["spec"]["ports"].as_array().unwrap().iter().filter_map(|port| port["port"].as_u64()))
    };
    let plan = plan_of(&values, &options(|_| {})).0;
    assert_eq!((ports(&plan), with_status(&plan, "PortUnavailable")), (vec![80, 81], ["guest"].into()));
    let older = plan_of(&values, &options(|it| it.defaults = model::Defaults::V0_3)).0;
    assert_eq!((ports(&older), with_status(&older, "newer defaults")), (vec![80, 81, 2222], ["default"].into()));
}

#[test]
fn the_routes_of_a_set_have_a_limit_for_all_its_ports_together() {
    let path =
        |it| json!({"path": {"type": "RegularExpression", "value": format!("/{it}/[^/]{{1,255}}/[^/]{{1,255}}")}});
    let rules = json!([{"matches": Vec::from_iter((0..64).map(path))}]);
    let route = of_api(
        "HTTPRoute",
        "guest",
        "r",
        &json!({"parentRefs": [{"kind": "ListenerSet", "name": "s"}], "rules": rules}),
    );
    for (ports, losers) in [(8, &[][..]), (64, &["guest"])] {
        let values = [
            open_gateway(&json!([plain(80)])),
            vec![set("guest", "s", (1000..1000 + ports).map(plain)), route.clone()],
        ]
        .concat();
        let first = plan_of(&values, &options(|_| {})).0;
        assert_eq!(Vec::from_iter(with_status(&first, "Gateways of others")), losers);
        assert_eq!(
            Vec::from_iter(with_status(&plan_after(first, &values, &options(|_| {})).0, "Gateways of others")),
            losers
        );
    }
}

#[test]
fn a_gateway_takes_no_port_of_the_nodes_from_an_ingress() {
    let backend = json!({"service": {"name": "web", "port": {"number": 80}}});
    let ingress = json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": {"namespace": "a", "name": "web", "creationTimestamp": "2020-01-01T00:00:00Z"},
        "spec": {"ingressClassName": "cilium", "defaultBackend": backend},
    });
    let mut values = [vec![ingress], open_gateway(&json!([plain(8080)]))].concat();
    values.last_mut().unwrap()["metadata"]["creationTimestamp"] = "2021-01-01T00:00:00Z".into();
    let mut options = options(|it| it.gateway_api_hostnetwork_enabled = true);
    let gateway = options.gateway.as_mut().unwrap();
    (gateway.enable_ingress_controller, gateway.ingress_hostnetwork_enabled) = (true, true);
    let plan = plan_of(&values, &options).0;
    assert_eq!(with_status(&plan, "8080 of the nodes is for the Ingress a/web"), ["default"].into());
    assert!(plan.problems.is_empty());

    let older = options.gateway.as_ref().unwrap().with_defaults(model::Defaults::V0_3);
    let mut apart = options.gateway.clone().unwrap();
    apart.ingress_hostnetwork_nodelabelselector = [("role".to_owned(), "ingress".to_owned())].into();
    apart.api.gateway_api_hostnetwork_nodelabelselector = [("role".to_owned(), "gateway".to_owned())].into();
    for gateway in [older, apart] {
        let plan = plan_of(&values, &ParseOptions { gateway: Some(gateway), ..options.clone() }).0;
        assert!(with_status(&plan, "PortUnavailable").is_empty() && plan.problems.is_empty());
    }
}

#[test]
fn a_gateway_with_a_mistake_keeps_the_port_that_it_still_serves() {
    let options = options(|it| it.gateway_api_hostnetwork_enabled = true);
    let mut plan = plan_of(&open_gateway(&json!([plain(82)])), &options).0;
    let mut values = open_gateway(&json!([plain(85)]));
    let parameters = json!({"group": "", "kind": "ConfigMap", "name": "mine"});
    values.last_mut().unwrap()["spec"]["infrastructure"] = json!({"parametersRef": parameters});
    values.push(of_api("Gateway", "a", "rival", &json!({"gatewayClassName": "cilium", "listeners": [plain(82)]})));
    for _ in 0..2 {
        plan = plan_after(plan, &values, &options).0;
        assert_eq!(with_status(&plan, "PortUnavailable"), ["a"].into());
    }
}

#[test]
fn a_gateway_with_a_mistake_keeps_no_backend_whose_grant_has_gone() {
    let options = options(|_| {});
    let bank = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"namespace": "bank", "name": "vault"}, "spec": {"ports": [{"port": 80}]}});
    let rules = json!([{"backendRefs": [{"namespace": "bank", "name": "vault", "port": 80}]}]);
    let route = of_api("HTTPRoute", "default", "r", &json!({"parentRefs": [{"name": "open"}], "rules": rules}));
    let from = json!([{"group": "gateway.networking.k8s.io", "kind": "HTTPRoute", "namespace": "default"}]);
    let grant = of_api("ReferenceGrant", "bank", "g", &json!({"from": from, "to": [{"group": "", "kind": "Service"}]}));
    let mut values = [vec![grant, bank, route], open_gateway(&json!([plain(80)]))].concat();
    let uses_it = |object: &Value| object["kind"] != "Service" && object.to_string().contains("vault");
    let served = plan_of(&values, &options).0.objects.into_iter().find(|it| uses_it(it)).unwrap();

    let parameters = json!({"group": "", "kind": "ConfigMap", "name": "mine"});
    values.last_mut().unwrap()["spec"]["infrastructure"] = json!({"parametersRef": parameters});
    for (values, is_granted) in [(&values[..], true), (&values[1..], false)] {
        let plan = plan_of(values, &options).0;
        assert!(!plan.keeps(&served));
        assert_eq!(uses_it(&plan.successor(&served).unwrap()), is_granted);
    }
}

#[test]
fn source_ranges_close_a_gateway_without_a_load_balancer() {
    let mut values = open_gateway(&json!([plain(8080)]));
    let gateway = values.iter_mut().find(|value| value["kind"] == "Gateway").unwrap();
    gateway["spec"]["infrastructure"]["annotations"][gateway::SOURCE_RANGES] = "192.0.2.0/24".into();
    for is_on_host in [false, true] {
        let (plan, _) = plan_of(&values, &options(|it| it.gateway_api_hostnetwork_enabled = is_on_host));
        assert_eq!(plan.objects.iter().all(|object| object["spec"]["resources"].is_null()), is_on_host);
        assert_eq!(with_status(&plan, "applies source ranges").is_empty(), !is_on_host);
    }
}

#[test]
fn no_gateway_gets_a_port_that_nodes_need() {
    let options = options(|it| it.gateway_api_hostnetwork_enabled = true);
    for port in [2379, 6443, 10_000, 30_080] {
        let plan = plan_of(&open_gateway(&json!([plain(port)])), &options).0;
        assert_eq!(with_status(&plan, "PortUnavailable"), ["default"].into(), "{port}");
    }
}

#[test]
fn a_guest_pays_for_each_certificate_at_each_of_its_hosts() {
    let tls = json!({"certificateRefs": Vec::from_iter((0..16).map(|it| json!({"name": format!("c{it}")})))});
    let listener = json!({"name": "tls", "port": 443, "protocol": "TLS", "tls": tls, "allowedRoutes": {"namespaces": {"from": "All"}}});
    let route = |number: usize| {
        let hosts = Vec::from_iter((0..16).map(|it| format!("h{it}.r{number}.test")));
        let rules = json!([{"backendRefs": [{"name": "own", "port": 80}]}]);
        let spec =
            json!({"parentRefs": [{"namespace": "default", "name": "open"}], "hostnames": hosts, "rules": rules});
        of_api("TLSRoute", "guest", &format!("r{number}"), &spec)
    };
    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"namespace": "guest", "name": "own"}, "spec": {"ports": [{"port": 80}]}});
    for (routes, losers) in [(2, &[][..]), (20, &["guest"])] {
        let values =
            [open_gateway(&json!([listener])), vec![service.clone()], (0..routes).map(route).collect()].concat();
        assert_eq!(Vec::from_iter(with_status(&plan_of(&values, &options(|_| {})).0, "NoRoom")), losers);
    }
}

#[test]
fn a_gateway_is_not_charged_for_the_sets_of_other_namespaces() {
    let options = options(|_| {});
    let examples = objects_of("tls");
    let pem = examples.iter().find_map(|it| it["data"]["ca.crt"].as_str()).unwrap();
    let data = json!({"ca.crt": pem.repeat(220_000 / pem.len())});
    let mut values = vec![
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"namespace": "default", "name": "ca"}, "data": data}),
    ];
    let secure = |number: u16| {
        let tls = json!({"certificateRefs": [{"name": "own"}]});
        json!({"name": format!("h{number}"), "hostname": format!("h{number}.test"), "port": 443, "protocol": "HTTPS", "tls": tls})
    };
    values.extend(open_gateway(&json!([secure(0)])));
    let validation = json!({"caCertificateRefs": [{"group": "", "kind": "ConfigMap", "name": "ca"}]});
    values.last_mut().unwrap()["spec"]["tls"] = json!({"frontend": {"default": {"validation": validation}}});
    values.extend((0..4).map(|at| set("guest", &format!("s{at}"), (1..=50).map(|it| secure(100 * at + it)))));
    values.push(set("other", "ports", (1000..1040).map(plain)));

    let plan = plan_of(&values, &options).0;
    assert_eq!(with_status(&plan, "Gateways of others"), ["guest"].into());
    let memory = |made: &Arc<Value>| match parse(&Document::of_api(Value::clone(made)), &options).1 {
        Verdict::Taken(object, _) => match *object {
            Object::Routing(row) => row.config().map(|config| config.tenants_memory),
            _ => None,
        },
        _ => None,
    };
    let charged: usize = plan.objects.iter().filter_map(memory).sum();
    assert!((1 << 20..8 << 20).contains(&charged), "{charged}");
}

/// Otherwise a tenant could take the Gateway beyond the limit of its namespace, and so close it for all.
#[test]
fn a_gateway_is_not_charged_for_the_routes_of_other_namespaces() {
    let header = json!([{"type": "RequestHeaderModifier", "requestHeaderModifier": {"set": [{"name": "a", "value": "x".repeat(4000)}]}}]);
    let options = options(|_| {});
    let memory = |object: &Arc<Value>| match parse(&Document::of_api(Value::clone(object)), &options).1 {
        Verdict::Taken(object, _) => match *object {
            Object::Routing(row) => row.config().map(|config| config.tenants_memory),
            _ => None,
        },
        _ => None,
    };
    let charged_with_routes_of = |namespace| -> usize {
        let spec = |number| json!({"hostnames": [format!("g{number}.shop.example")], "rules": [{"filters": header}]});
        let mut values = objects_of("http");
        values.extend((0..100).map(|number| route(namespace, &format!("r{number}"), spec(number))));
        plan_of(&values, &options).0.objects.iter().filter_map(memory).sum()
    };
    let [own, foreign] = ["default", "tenant"].map(charged_with_routes_of);
    assert!(foreign < own / 5, "{foreign} and {own}");
}

#[test]
fn a_port_has_room_for_a_thousand_routes_with_a_service_each() {
    let mut values = objects_of("http");
    for name in (0..1000).map(|it| format!("application-{it}")) {
        values.push(json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": {"ports": [{"port": 80}]}}));
        let rules = json!([{"backendRefs": [{"name": name, "port": 80}]}]);
        values.push(route("default", &name, json!({"hostnames": [format!("{name}.shop.example")], "rules": rules})));
    }
    let plan = plan_of(&values, &options(|_| {})).0;
    assert!(plan.statuses.iter().all(|it| !it.value.to_string().contains("NoRoom")));
}
