//! Objects of the namespace `big` whose parts multiply. `size` is 1,000 for the largest that people write.

use serde_json::{Value, json};

/// A name, the objects, and a part of the alarm that they must cause.
pub(super) type Case = (&'static str, Vec<Value>, Option<&'static str>);

const TOO_LARGE: &str = "all traffic of its endpoints is denied";

pub(super) fn policy(name: &str, egress: impl IntoIterator<Item = Value>) -> Value {
    let spec = json!({"endpointSelector": {}, "egress": Vec::from_iter(egress)});
    object("cilium.io/v2", "CiliumNetworkPolicy", name, spec)
}

fn object(version: &str, kind: &str, name: &str, spec: Value) -> Value {
    json!({"apiVersion": version, "kind": kind, "metadata": {"name": name, "namespace": "big"}, "spec": spec})
}

fn many(count: usize, one: impl Fn(usize) -> Value) -> Vec<Value> {
    (0..count).map(one).collect()
}

fn address(at: usize) -> Value {
    format!("198.{}.{}.{}", 18 + (at >> 16), at >> 8 & 255, at & 255).into()
}

/// Each peer takes 1,434 entries.
pub(super) fn ranges_times_ports(size: usize) -> Value {
    let ports = many(40, |at| json!({"port": (1001 + 1500 * at).to_string(), "endPort": 2022 + 1500 * at}));
    policy("ranges", [json!({"toCIDR": many(size, address), "toPorts": [{"ports": ports}]})])
}

pub(super) fn group_times_references(size: usize) -> Vec<Value> {
    let mut group =
        object("cilium.io/v2", "CiliumCIDRGroup", "group", json!({"externalCIDRs": many(2 * size, address)}));
    group["metadata"] = json!({"name": "group"});
    vec![group, policy("groups", many(size, |_| json!({"toCIDRSet": [{"cidrGroupRef": "group"}]})))]
}

fn service(ports: usize, external_ips: usize) -> Value {
    let ports = many(ports, |at| json!({"name": format!("p{at}"), "port": 1 + at}));
    let spec = json!({"clusterIP": "10.96.9.9", "ports": ports, "externalIPs": many(external_ips, address)});
    object("v1", "Service", "many", spec)
}

fn slice(number: usize, addresses: usize, ports: usize) -> Value {
    json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
        "metadata": {"name": format!("s{number}"), "namespace": "big", "labels": {"kubernetes.io/service-name": "many"}},
        "endpoints": many(addresses, |at| json!({"addresses": [address(number * addresses + at)]})),
        "ports": many(ports, |at| json!({"name": format!("p{at}"), "port": 1 + at})),
    })
}

pub(super) fn cases(size: usize) -> Vec<Case> {
    let not_served = Some("service big/many is not served");
    let dns = json!([{"ports": [{"port": "53"}], "rules": {"dns": many(size, |at| json!({"matchPattern": format!("*.d{at}.org")}))}}]);
    let names = many(size, |at| json!({"matchName": format!("n{at}.example.org")}));
    let excepts = many(size, |at| json!({"cidr": "198.18.0.0/15", "except": [address(at)]}));
    let selectors =
        many(size, |at| json!({"matchExpressions": [{"key": format!("k{at}"), "operator": "DoesNotExist"}]}));
    let paths = many(size, |at| json!({"path": format!("/\\pL{{20}}{at}")}));
    let http = json!({"toPorts": [{"ports": [{"port": "80", "protocol": "TCP"}], "rules": {"http": paths}}]});
    let wide = many(70 * size, |at| format!("2001:db8:{:x}:{:x}::/64", at >> 16, at & 0xffff).into());
    vec![
        ("ranges times ports", vec![ranges_times_ports(size)], Some(TOO_LARGE)),
        ("a group times its references", group_times_references(size), Some("more than 1048576 peers")),
        (
            "more ranges than a node holds",
            vec![policy("wide", [json!({"toCIDR": wide[..wide.len().min(500_000)]})])],
            Some("49152 ranges"),
        ),
        (
            "ranges that overlap",
            vec![policy("excepts", [json!({"toCIDRSet": excepts})])],
            (size > 3_000).then_some(TOO_LARGE),
        ),
        (
            "DNS rules times servers",
            vec![policy(
                "dns",
                [json!({"toCIDR": many(size / 2, address), "toPorts": dns}), json!({"toFQDNs": names})],
            )],
            None,
        ),
        ("selectors", vec![policy("selectors", [json!({"toEndpoints": selectors})])], None),
        ("expressions", vec![policy("http", [http])], Some("too large for Envoy")),
        ("a Service with many ports", vec![service(size, 0), slice(0, 2, size)], None),
        ("ports times addresses", vec![service(size, size)], not_served),
        (
            "ports times slices",
            [vec![service(size / 10, 0)], many(12, |at| slice(at, 60, size / 10))].concat(),
            not_served,
        ),
        ("ports times endpoints", vec![service(size, 0), slice(0, size, size)], Some("backends that a node holds")),
    ]
}
