//! One element of `ingress`, `egress` or their deny lists: peers and ports.

use serde_json::{Value, json};

use super::world::{CIDRS, GROUPS, NAMESPACES, NODE_KEYS, OTHER_KEYS, SERVICES};
use super::{Dice, selector};

pub(super) const PORTS: [u16; 7] = [53, 80, 443, 5353, 8000, 8080, 8081];
pub(super) const PORT_NAMES: [&str; 4] = ["http", "http", "dns", "signal"];

const ENTITIES: [&str; 14] = [
    "all",
    "world",
    "world-ipv4",
    "world-ipv6",
    "cluster",
    "cluster-mesh",
    "host",
    "remote-node",
    "kube-apiserver",
    "health",
    "init",
    "ingress",
    "unmanaged",
    "none",
];
const PATTERNS: [&str; 7] =
    ["*", "*.example.com", "**.example.com", "*.*.example.com", "api.example.*", "w*.Example.com.", "*example.com"];

/// Where an element stands.
#[derive(Clone, Copy)]
pub(super) struct Place {
    pub(super) egress: bool,
    pub(super) deny: bool,
    /// In a policy for nodes.
    pub(super) host: bool,
}

pub(super) fn cilium(dice: &mut Dice, place: Place) -> Value {
    let mut element = json!({});
    if !dice.one_in(7) {
        let (kind, peers) = peers(dice, place);
        let field = format!("{}{kind}", if place.egress { "to" } else { "from" });
        element[field] = if dice.one_in(25) { json!([]) } else { peers.into() };
    }
    match dice.between(1, 40) {
        1..=11 => {}
        12 => element["toPorts"] = json!([]),
        13..=17 => element["icmps"] = dice.several(2, |dice| json!({"fields": dice.several(2, icmp)})).into(),
        _ => element["toPorts"] = dice.several(2, |dice| port_rule(dice, place)).into(),
    }
    element
}

fn peers(dice: &mut Dice, Place { egress, deny, .. }: Place) -> (&'static str, Vec<Value>) {
    type Make = fn(&mut Dice) -> Value;
    let kinds: [(u32, (&str, Make)); 7] = [
        (6, ("Endpoints", selector::peer)),
        (6, ("Entities", |dice| dice.pick(&ENTITIES).into())),
        (2, ("CIDR", |dice| if dice.one_in(6) { "198.51.100.8" } else { dice.pick(&CIDRS).0 }.into())),
        (4, ("CIDRSet", cidr_rule)),
        (2, ("Nodes", nodes)),
        (if egress { 3 } else { 0 }, ("Services", service)),
        (if egress && !deny { 3 } else { 0 }, ("FQDNs", name)),
    ];
    let (kind, make) = dice.weighted(&kinds);
    (kind, dice.several(2, make))
}

pub(super) fn cidr_with_exceptions(dice: &mut Dice) -> Value {
    let (cidr, inside) = dice.pick(&CIDRS);
    match inside.is_empty() || dice.one_in(3) {
        true => json!({"cidr": cidr}),
        false => json!({"cidr": cidr, "except": dice.some(2, inside)}),
    }
}

fn cidr_rule(dice: &mut Dice) -> Value {
    let mut rule = match dice.between(1, 4) {
        1 => json!({"cidrGroupRef": if dice.one_in(8) { "absent" } else { dice.pick(&GROUPS) }}),
        2 => {
            // Never empty: Cilium's cache takes that for the selector of every peer, or the reverse, whichever came first.
            let (mut groups, key) = (selector::over(dice, &OTHER_KEYS, &[""]), dice.pick(&OTHER_KEYS));
            if groups == json!({}) {
                selector::require(dice, &mut groups, key, &[""]);
            }
            json!({"cidrGroupSelector": groups})
        }
        _ => return cidr_with_exceptions(dice),
    };
    if dice.one_in(3) {
        rule["except"] =
            dice.some(2, &["198.51.100.0/25", "198.51.100.99/32", "10.200.0.0/16", "2001:db8:1::/48"]).into();
    }
    rule
}

fn nodes(dice: &mut Dice) -> Value {
    let mut nodes = selector::over(dice, &NODE_KEYS, &["", "", "node:"]);
    if dice.one_in(4) {
        selector::require(dice, &mut nodes, selector::CLUSTER, &["", "k8s:"]);
    }
    nodes
}

fn service(dice: &mut Dice) -> Value {
    let (field, mut service) = match dice.between(1, 8) {
        1 => return json!({"k8sService": {"serviceName": "kubernetes", "namespace": "default"}}),
        2..=5 => ("k8sService", json!({"serviceName": dice.pick(&SERVICES)})),
        _ => ("k8sServiceSelector", json!({"selector": selector::over(dice, &OTHER_KEYS, &[""])})),
    };
    if dice.one_in(2) {
        service["namespace"] = dice.pick(&NAMESPACES).into();
    }
    json!({field: service})
}

fn name(dice: &mut Dice) -> Value {
    match dice.one_in(3) {
        true => json!({"matchName": dice.pick(&["example.com", "api.example.com", "API.example.org."])}),
        false => json!({"matchPattern": dice.pick(&PATTERNS)}),
    }
}

/// HTTP and DNS rules never share a port: Cilium computes no policy at all for an endpoint where they do.
fn port_rule(dice: &mut Dice, Place { egress, deny, host }: Place) -> Value {
    match dice.between(1, 30) {
        1..=3 if !deny && !host => {
            let ports = [json!({"port": dice.pick(&["80", "8080", "http"]), "protocol": "TCP"})];
            json!({"ports": ports, "rules": {"http": [{"method": "GET"}]}})
        }
        4..=9 if egress && !deny => {
            let ports = [
                json!({"port": dice.pick(&["53", "53", "5353", "dns"]), "protocol": dice.pick(&["ANY", "UDP", "TCP"])}),
            ];
            json!({"ports": ports, "rules": {"dns": dice.several(2, name)}})
        }
        10 => json!({"ports": []}),
        _ => json!({"ports": dice.several(2, port)}),
    }
}

fn port(dice: &mut Dice) -> Value {
    let mut port = match dice.between(1, 40) {
        1..=4 => json!({"port": "0"}),
        5..=12 => json!({"port": dice.pick(&PORT_NAMES)}),
        13..=21 => {
            let (first, last) = range(dice);
            json!({"port": first.to_string(), "endPort": last})
        }
        // Ranges that are none, and that Cilium takes all the same. Never from a name: Cilium gives the `endPort` of
        // whichever rule it meets first to every rule with that name.
        22..=23 => dice.pick(&[json!({"port": "0", "endPort": 443}), json!({"port": "443", "endPort": 80})]),
        _ => json!({"port": dice.pick(&PORTS).to_string()}),
    };
    if !dice.one_in(5) {
        port["protocol"] = dice.pick(&["TCP", "TCP", "UDP", "SCTP", "ANY"]).into();
    }
    port
}

pub(super) fn range(dice: &mut Dice) -> (usize, usize) {
    let first = dice.between(7990, 8090);
    let last = dice.between(first, 8200);
    dice.weighted(&[(5, (first, last)), (1, (1, 1023)), (1, (1024, 65535)), (1, (1, 65535)), (1, (80, 443))])
}

fn icmp(dice: &mut Dice) -> Value {
    let v4 = [json!(0), json!(3), json!(8), json!(13), json!("EchoRequest"), json!("TimeExceeded")];
    let v6 = [json!(1), json!(128), json!(129), json!("EchoRequest"), json!("TimeExceeded")];
    match dice.between(1, 3) {
        1 => json!({"type": dice.pick(&v4)}),
        2 => json!({"family": "IPv4", "type": dice.pick(&v4)}),
        _ => json!({"family": "IPv6", "type": dice.pick(&v6)}),
    }
}
