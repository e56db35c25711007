//! Valid policies of the three kinds.

use serde_json::{Value, json};

use super::element::{self, Place};
use super::world::{NAMESPACE_KEYS, NAMESPACES, NODE_KEYS, POD_KEYS};
use super::{Dice, selector};

pub(super) fn any(dice: &mut Dice, name: &str) -> Value {
    let namespaced = json!({"namespace": dice.pick(&NAMESPACES), "name": name});
    match dice.between(1, 10) {
        1..=4 => cilium(dice, "CiliumNetworkPolicy", namespaced),
        5..=8 => cilium(dice, "CiliumClusterwideNetworkPolicy", json!({"name": name})),
        _ => kubernetes(dice, namespaced),
    }
}

fn cilium(dice: &mut Dice, kind: &str, metadata: Value) -> Value {
    let clusterwide = metadata["namespace"].is_null();
    let mut policy = json!({"apiVersion": "cilium.io/v2", "kind": kind, "metadata": metadata});
    let (one, several) = dice.weighted(&[(7, (true, false)), (2, (false, true)), (1, (true, true))]);
    if one {
        policy["spec"] = spec(dice, clusterwide);
    }
    if several {
        policy["specs"] = dice.several(2, |dice| spec(dice, clusterwide)).into();
    }
    policy
}

fn spec(dice: &mut Dice, clusterwide: bool) -> Value {
    let host = clusterwide && dice.one_in(4);
    let mut spec = match host {
        true => json!({"nodeSelector": selector::over(dice, &NODE_KEYS, &[""])}),
        false => json!({"endpointSelector": selector::subject(dice)}),
    };
    let sections = [(4, "ingress"), (5, "egress"), (1, "ingressDeny"), (1, "egressDeny")];
    for section in dice.several(3, |dice| dice.weighted(&sections)) {
        let place = Place { egress: section.starts_with("egress"), deny: section.ends_with("Deny"), host };
        spec[section] = dice.several(if place.deny { 2 } else { 3 }, |dice| element::cilium(dice, place)).into();
    }
    for direction in ["ingress", "egress"] {
        if dice.one_in(8) {
            spec["enableDefaultDeny"][direction] = dice.one_in(4).into();
        }
        if spec.get(direction).is_none() && dice.one_in(10) {
            spec[direction] = json!([]);
        }
    }
    spec
}

fn kubernetes(dice: &mut Dice, metadata: Value) -> Value {
    let mut spec = json!({"podSelector": selector::over(dice, &POD_KEYS, &[""])});
    for (section, peers) in [("ingress", "from"), ("egress", "to")] {
        match dice.between(1, 8) {
            1..=3 => {}
            4 => spec[section] = json!([]),
            _ => spec[section] = dice.several(2, |dice| kubernetes_element(dice, peers)).into(),
        }
    }
    if !dice.one_in(4) {
        spec["policyTypes"] = dice.some(2, &["Ingress", "Egress"]).into();
    }
    json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": metadata, "spec": spec})
}

fn kubernetes_element(dice: &mut Dice, peers: &str) -> Value {
    let mut element = json!({});
    for (field, make) in [(peers, kubernetes_peer as fn(&mut Dice) -> Value), ("ports", kubernetes_port)] {
        match dice.between(1, 10) {
            1..=2 => {}
            3 => element[field] = json!([]),
            _ => element[field] = dice.several(2, make).into(),
        }
    }
    element
}

fn kubernetes_peer(dice: &mut Dice) -> Value {
    let mut pods = selector::over(dice, &POD_KEYS, &[""]);
    if dice.one_in(5) {
        selector::require(dice, &mut pods, selector::CLUSTER, &[""]);
    }
    let namespaces = selector::over(dice, &[NAMESPACE_KEYS[0], ("kubernetes.io/metadata.name", &NAMESPACES)], &[""]);
    match dice.between(1, 4) {
        1 => json!({"podSelector": pods}),
        2 => json!({"namespaceSelector": namespaces}),
        3 => json!({"podSelector": pods, "namespaceSelector": namespaces}),
        _ => json!({"ipBlock": element::cidr_with_exceptions(dice)}),
    }
}

fn kubernetes_port(dice: &mut Dice) -> Value {
    let mut port = match dice.between(1, 6) {
        1 => json!({}),
        2 => json!({"port": dice.pick(&element::PORT_NAMES)}),
        3 => {
            let (first, last) = element::range(dice);
            json!({"port": first, "endPort": last})
        }
        _ => json!({"port": dice.pick(&element::PORTS)}),
    };
    if !dice.one_in(3) {
        port["protocol"] = dice.pick(&["TCP", "UDP", "SCTP"]).into();
    }
    port
}
