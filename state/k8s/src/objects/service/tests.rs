use serde_json::json;

use super::*;

fn check(spec: Value) -> Result<(Arc<Service>, String), String> {
    let value = json!({"metadata": {"name": "web", "namespace": "shop"}, "spec": spec});
    match parse(&value, "shop/web".parse().unwrap(), &ParseOptions::test(), true)
        .map_err(|refused| refused.to_string())?
    {
        Verdict::Taken(object, remarks) => match *object {
            Object::Service(service) => Ok((service, remarks.iter().map(|it| format!("{it}\n")).collect())),
            other => panic!("{other:?}"),
        },
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_number_in_quotes_is_a_number_where_names_may_stand() {
    let (service, remarks) = check(json!({"ports": [{"port": 80, "targetPort": "8080"}]})).unwrap();
    assert_eq!((service.ports[0].target.clone(), remarks.as_str()), (TargetPort::Number(8080), ""));
    assert!(
        check(json!({"ports": [{"port": 80, "targetPort": "99999"}]}))
            .unwrap_err()
            .contains("targetPort: 99999 is not")
    );
}

/// Their backends would answer for one another.
#[test]
fn several_ports_have_names_of_their_own() {
    let named = |ports, names: &str, part: &str| {
        let (service, remarks) = check(json!({"ports": ports})).unwrap();
        assert_eq!(service.ports.iter().map(|port| port.name.as_str()).collect::<Vec<_>>().join(" "), names);
        assert!(remarks.starts_with(part) && remarks.is_empty() == part.is_empty(), "{remarks}");
    };
    named(json!([{"port": 80}]), "", "");
    named(json!([{"port": 80}, {"port": 81, "name": "b"}]), "tcp-80 b", "spec.ports[0].name: each of several");
    named(json!([{"port": 80, "name": "a"}, {"port": 81, "name": "a"}]), "a tcp-81", "spec.ports[1].name: ");
    named(
        json!([{"port": 80, "name": "a"}, {"port": 80, "name": "b"}]),
        "a",
        "spec.ports[1]: port 80/TCP stands twice",
    );
    named(json!([{"port": 53, "name": "a"}, {"port": 53, "name": "b", "protocol": "UDP"}]), "a b", "");
}

#[test]
fn what_has_no_effect_is_said() {
    for (spec, path) in [
        (json!({"type": "LoadBalancer"}), "spec.type: LoadBalancer has no effect without"),
        (
            json!({"type": "NodePort", "ports": [{"port": 80, "nodePort": 30080}]}),
            "spec.type: NodePort has no effect without",
        ),
        (json!({"externalIPs": ["192.0.2.1"]}), "spec.externalIPs: "),
        (json!({"sessionAffinity": "clientIP"}), "spec.sessionAffinity: "),
        (json!({"internalTrafficPolicy": "local"}), "spec.internalTrafficPolicy: "),
        (json!({"ports": [{"port": 80, "targetport": 8080}]}), "spec.ports[0].targetport: "),
    ] {
        let (_, remarks) = check(spec).unwrap();
        assert!(remarks.starts_with(path) && remarks.lines().count() == 1, "{remarks}");
    }
    let plain =
        json!({"type": "ClusterIP", "sessionAffinity": "None", "internalTrafficPolicy": "Cluster", "externalIPs": []});
    assert_eq!(check(plain).unwrap().1, "");
}

#[test]
fn ways_in_from_outside_are_read_and_a_mistake_closes_them() {
    let read = |change: fn(&mut Value)| {
        let mut value = json!({
            "metadata": {"name": "web"},
            "spec": {
                "type": "LoadBalancer", "ports": [{"port": 80, "nodePort": 30080}], "externalTrafficPolicy": "Local",
                "healthCheckNodePort": 30999, "loadBalancerSourceRanges": [" 192.0.2.7/24 "],
            },
            "status": {"loadBalancer": {"ingress": [{"ip": "203.0.113.1"}, {"ip": "203.0.113.2", "ipMode": "Proxy"}]}},
        });
        change(&mut value);
        let Ok(Verdict::Taken(object, remarks)) =
            parse(&value, "shop/web".parse().unwrap(), &ParseOptions::new("east"), true)
        else {
            panic!("refused")
        };
        let Object::Service(service) = *object else { panic!("no Service") };
        (service.traits.exposure.clone(), remarks.iter().map(ToString::to_string).collect::<String>())
    };
    let expected = Exposure {
        node_ports: [(model::PortProto::new(80, model::Protocol::Tcp), 30080)].into(),
        external_ips: Vec::new(),
        load_balancer_ips: vec!["203.0.113.1".parse().unwrap()],
        source_ranges: vec!["192.0.2.0/24".parse().unwrap()],
        guards_external_ips: true,
        is_local: true,
        health_check_port: Some(30999),
        wants_node_ports: true,
        balancer: Some(model::BalancerRequest { has_ingress: true, ..Default::default() }),
        ..Exposure::default()
    };
    assert_eq!(read(|_| {}), (expected, String::new()));
    for (exposure, remarks) in [
        read(|it| it["spec"]["loadBalancerSourceRanges"][0] = json!("office")),
        read(|it| it["spec"]["externalIPs"] = json!(["127.0.0.1"])),
        read(|it| it["spec"]["ports"][0]["nodePort"] = json!(70_000)),
    ] {
        assert!(exposure == Exposure::default() && remarks.ends_with("only the cluster IP is served"), "{remarks}");
    }
    assert!(read(|it| it["status"] = json!({})).0.wants_balancer_ips());
    assert_eq!(read(|it| it["spec"]["loadBalancerClass"] = json!("example.org/other")).0.balancer, None);
    let (exposure, remarks) = read(|it| it["metadata"]["annotations"] = json!({"lbipam.cilium.io/ips": "${IP}"}));
    assert!(exposure.balancer.is_none() && exposure.node_ports.len() == 1 && remarks.contains("is not an address"));
}

#[test]
fn a_service_of_another_proxy_is_none_of_ours() {
    let labels = json!({"service.kubernetes.io/service-proxy-name": "other"});
    let value = json!({"metadata": {"name": "web", "labels": labels}, "spec": {}});
    assert_eq!(parse(&value, "shop/web".parse().unwrap(), &ParseOptions::test(), true), Ok(Verdict::NotOurs));
}

#[test]
fn a_selector_that_no_label_can_meet_is_refused() {
    let error = check(json!({"selector": {"app": "web "}})).unwrap_err();
    assert!(error.starts_with("spec.selector[\"app\"]: no label has the value \"web \""), "{error}");
}
