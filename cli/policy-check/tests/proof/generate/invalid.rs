//! Policies with one fault each. A valid part of each would deny everything, so one that is not refused whole shows.

use serde_json::{Value, json};

/// How many faults there are.
pub(crate) const FAULTS: usize = 32;

pub(super) fn policy(fault: usize) -> Value {
    let egress = |element: Value| json!({"endpointSelector": {}, "egress": [element]});
    let ingress = |element: Value| json!({"endpointSelector": {}, "ingress": [element]});
    let port = |port: Value| egress(json!({"toPorts": [{"ports": [port]}]}));
    let layer7 = |port: Value, rules: Value| json!({"toPorts": [{"ports": [port], "rules": rules}]});
    let peer = |expression: Value| ingress(json!({"fromEndpoints": [{"matchExpressions": [expression]}]}));
    let (http, dns) = (|| json!({"http": [{"method": "GET"}]}), || json!({"dns": [{"matchPattern": "*"}]}));
    let tcp = |port: &str| json!({"port": port, "protocol": "TCP"});
    let specs: [Value; FAULTS] = [
        json!({"endpointSelector": {}}),
        json!({"endpointSelector": {}, "ingress": [], "egress": []}),
        json!({"ingress": [{}]}),
        json!({"endpointSelector": {}, "nodeSelector": {}, "ingress": [{}]}),
        json!({"nodeSelector": {}, "ingress": [layer7(tcp("80"), http())]}),
        ingress(json!({"fromEndpoints": [{}], "fromCIDR": ["10.0.0.0/8"]})),
        egress(json!({"toFQDNs": [{"matchName": "example.com"}], "toEntities": ["world"]})),
        ingress(json!({"fromEntities": ["everyone"]})),
        ingress(json!({"fromCIDR": ["10.0.0.0/33"]})),
        egress(json!({"toCIDRSet": [{"cidr": "10.0.0.0/8", "except": ["11.0.0.0/16"]}]})),
        egress(json!({"toCIDRSet": [{"cidr": "10.0.0.0/8", "cidrGroupRef": "g0"}]})),
        egress(json!({"toCIDRSet": [{"except": ["10.0.0.0/8"]}]})),
        egress(json!({"toFQDNs": [{"matchName": "*.example.com"}]})),
        egress(json!({"toFQDNs": [{"matchPattern": "[a-z].example.com"}]})),
        egress(json!({"toFQDNs": [{"matchName": "example.com", "matchPattern": "*"}]})),
        port(json!({"port": "65536"})),
        egress(layer7(tcp("53"), json!({"http": http()["http"], "dns": dns()["dns"]}))),
        port(json!({"port": "no_name"})),
        port(json!({"protocol": "TCP"})),
        port(json!({"port": "80", "protocol": "QUIC"})),
        egress(json!({"toPorts": [{"ports": (1..=41).map(|port| tcp(&port.to_string())).collect::<Value>()}]})),
        egress(json!({"toPorts": [{"ports": [tcp("80")]}], "icmps": [{"fields": [{"type": 8}]}]})),
        egress(json!({"icmps": [{"fields": [{"type": "Ping"}]}]})),
        egress(json!({"icmps": [{"fields": [{"family": "IPv5", "type": 8}]}]})),
        egress(layer7(json!({"port": "80", "protocol": "UDP"}), http())),
        egress(layer7(tcp("0"), http())),
        egress(layer7(tcp("80"), json!({"http": [{"path": "("}]}))),
        egress(layer7(json!({"port": "53", "endPort": 60}), dns())),
        ingress(layer7(tcp("53"), dns())),
        peer(json!({"key": "app", "operator": "In"})),
        peer(json!({"key": "app", "operator": "Exists", "values": ["web"]})),
        peer(json!({"key": "app", "operator": "Like", "values": ["web"]})),
    ];
    let everyone = json!({"endpointSelector": {}, "ingressDeny": [{"fromEntities": ["all"]}]});
    json!({
        "apiVersion": "cilium.io/v2", "kind": "CiliumClusterwideNetworkPolicy",
        "metadata": {"name": format!("invalid{fault}")}, "specs": [everyone, specs[fault]],
    })
}
