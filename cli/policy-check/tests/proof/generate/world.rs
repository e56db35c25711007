//! The objects that policies speak of: namespaces, pods, nodes, Services and groups of CIDRs.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde_json::{Value, json};

use super::Dice;
use crate::case::{CLUSTER_ANNOTATION, NODE, ip};

/// A label's key, and the values that it takes.
pub(super) type Key = (&'static str, &'static [&'static str]);

pub(super) const NAMESPACES: [&str; 2] = ["shop", "bank"];
pub(super) const POD_KEYS: [Key; 2] = [("app", &["web", "db", "cache"]), ("tier", &["front", "back"])];
pub(super) const NAMESPACE_KEYS: [Key; 1] = [("team", &["red", "blue"])];
pub(super) const NODE_KEYS: [Key; 2] = [("role", &["edge", "worker"]), ("zone", &["z1", "z2"])];
/// Of Services and of groups of CIDRs.
pub(super) const OTHER_KEYS: [Key; 2] = [("use", &["partner", "office"]), ("trust", &["high", "low"])];
pub(super) const ACCOUNTS: [&str; 2] = ["default", "robot"];
pub(super) const SERVICES: [&str; 3] = ["s0", "s1", "s2"];
pub(super) const GROUPS: [&str; 3] = ["g0", "g1", "g2"];

/// Ranges, each with those inside it. Some cover pods and nodes, which a CIDR must not select.
pub(super) const CIDRS: [(&str, &[&str]); 10] = [
    ("0.0.0.0/0", &["10.0.0.0/8", "198.51.100.0/24", "198.51.100.96/27", "203.0.113.7/32"]),
    ("10.0.0.0/8", &["10.200.0.0/16", "10.1.0.0/24"]),
    ("192.168.0.0/16", &["192.168.9.0/24"]),
    ("198.51.100.0/24", &["198.51.100.0/25", "198.51.100.96/27", "198.51.100.99/32"]),
    ("198.51.100.0/25", &["198.51.100.96/27", "198.51.100.7/32"]),
    ("198.51.100.96/27", &["198.51.100.99/32"]),
    ("203.0.113.7/32", &[]),
    ("::/0", &["2001:db8::/32", "2001:db8:1::/48", "fd00::/8"]),
    ("2001:db8::/32", &["2001:db8:1::/48", "2001:db8:1::7/128"]),
    ("2001:db8:1::/48", &["2001:db8:1::7/128"]),
];

/// Addresses outside of the clusters: one for each way to lie in those ranges.
pub(super) const OUTSIDE: [&str; 14] = [
    "10.200.0.5",
    "10.201.0.5",
    "192.168.9.9",
    "198.51.100.7",
    "198.51.100.8",
    "198.51.100.99",
    "198.51.100.100",
    "198.51.100.200",
    "203.0.113.7",
    "203.0.113.8",
    "2001:db8::5",
    "2001:db8:1::7",
    "2001:db8:1::8",
    "3fff::1",
];

const NAMES: [&str; 5] = ["example.com", "api.example.com", "www.example.com", "a.b.example.com", "api.example.org"];

pub(super) fn objects(dice: &mut Dice) -> Vec<Value> {
    let mut objects = Vec::new();
    for name in NAMESPACES {
        let mut labels = labels(dice, &NAMESPACE_KEYS);
        labels["kubernetes.io/metadata.name"] = name.into();
        objects.push(json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, "labels": labels}}));
    }
    objects.extend((1..=4).map(|number| node(dice, number)));
    let mut pods: Vec<Value> = Vec::new();
    for number in 1..=8 {
        // Pods with the same labels may still give a name to different ports.
        let replica_of = pods.last().filter(|_| dice.one_in(6)).cloned();
        pods.push(pod(dice, number, replica_of));
    }
    objects.extend(pods);
    for (number, name) in SERVICES.into_iter().enumerate() {
        let namespace = dice.pick(&NAMESPACES);
        let mut service = service(namespace, name, number + 10, labels(dice, &OTHER_KEYS));
        if dice.one_in(2) {
            service["spec"]["selector"] = json!({"app": dice.pick(POD_KEYS[0].1)});
        } else {
            objects.push(slice(namespace, name, &dice.some(3, &OUTSIDE[..10])));
        }
        objects.push(service);
    }
    objects.push(service("default", "kubernetes", 1, json!({})));
    objects.push(slice("default", "kubernetes", &dice.some(2, &["192.168.1.1", "192.168.1.2", "198.51.100.7"])));
    for name in GROUPS {
        let cidrs: Vec<&str> = dice.some(3, &CIDRS[1..]).into_iter().map(|(cidr, _)| cidr).collect();
        objects.push(json!({
            "apiVersion": "cilium.io/v2", "kind": "CiliumCIDRGroup",
            "metadata": {"name": name, "labels": labels(dice, &OTHER_KEYS)}, "spec": {"externalCIDRs": cidrs},
        }));
    }
    objects
}

/// Names may share an address.
pub(super) fn names(dice: &mut Dice) -> BTreeMap<&'static str, Vec<IpAddr>> {
    NAMES.into_iter().map(|name| (name, dice.some(2, &OUTSIDE).into_iter().map(ip).collect())).collect()
}

fn labels(dice: &mut Dice, keys: &[Key]) -> Value {
    let mut labels = json!({});
    for (key, values) in keys {
        if !dice.one_in(4) {
            labels[key] = dice.pick(values).into();
        }
    }
    labels
}

/// The first is this node, the last belongs to another cluster.
fn node(dice: &mut Dice, number: usize) -> Value {
    let addresses = [format!("192.168.1.{number}"), format!("fd99::{number}")];
    let mut node = json!({
        "apiVersion": "v1", "kind": "Node",
        "metadata": {"name": format!("n{number}"), "labels": labels(dice, &NODE_KEYS)},
        "status": {"addresses": addresses.map(|address| json!({"type": "InternalIP", "address": address}))},
    });
    if number == 4 {
        node["metadata"]["annotations"] = json!({CLUSTER_ANNOTATION: "west"});
    }
    node
}

/// The first five run on this node, the others in another cluster.
fn pod(dice: &mut Dice, number: usize, replica_of: Option<Value>) -> Value {
    let named = [
        json!({"name": "http", "containerPort": dice.pick(&[80, 8080, 8081])}),
        json!({"name": "dns", "containerPort": dice.pick(&[53, 5353]), "protocol": dice.pick(&["UDP", "UDP", "TCP"])}),
        json!({"name": "signal", "containerPort": dice.pick(&[443, 8000]), "protocol": "SCTP"}),
    ];
    let ports: Vec<Value> = named.into_iter().filter(|_| !dice.one_in(4)).collect();
    let mut pod = replica_of.unwrap_or_else(|| {
        json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": {"namespace": dice.pick(&NAMESPACES), "labels": labels(dice, &POD_KEYS)},
            "spec": {"serviceAccountName": dice.pick(&ACCOUNTS)},
        })
    });
    let (range, node) = if number <= 5 { (1, NODE) } else { (2, "n4") };
    let addresses = [format!("10.{range}.0.{}", 10 + number), format!("fd0{range}::{}", 10 + number)];
    pod["metadata"]["name"] = format!("pod{number}").into();
    pod["spec"]["nodeName"] = node.into();
    pod["spec"]["containers"] = json!([{"name": "main", "ports": ports}]);
    pod["status"] = json!({"podIP": addresses[0], "podIPs": addresses.map(|ip| json!({"ip": ip}))});
    if node != NODE {
        pod["metadata"]["annotations"] = json!({CLUSTER_ANNOTATION: "west"});
    }
    pod
}

fn service(namespace: &str, name: &str, number: usize, labels: Value) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Service", "metadata": {"namespace": namespace, "name": name, "labels": labels},
        "spec": {"clusterIP": format!("10.96.0.{number}"), "ports": [{"port": 443}]},
    })
}

fn slice(namespace: &str, service: &str, addresses: &[&str]) -> Value {
    let endpoints: Vec<Value> = addresses.iter().map(|address| json!({"addresses": [address]})).collect();
    json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
        "metadata": {"namespace": namespace, "name": service, "labels": {"kubernetes.io/service-name": service}},
        "ports": [{"port": 443}], "endpoints": endpoints,
    })
}
