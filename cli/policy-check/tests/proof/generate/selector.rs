//! Label selectors.

use serde_json::{Value, json};

use super::Dice;
use super::world::{ACCOUNTS, Key, NAMESPACE_KEYS, NAMESPACES, POD_KEYS};
use crate::case::entries;

const NAMESPACE: Key = ("io.kubernetes.pod.namespace", &NAMESPACES);
const TEAM: Key = ("io.cilium.k8s.namespace.labels.team", NAMESPACE_KEYS[0].1);
const ACCOUNT: Key = ("io.cilium.k8s.policy.serviceaccount", &ACCOUNTS);
pub(super) const CLUSTER: Key = ("io.cilium.k8s.policy.cluster", &["east", "west"]);

/// The ways to write the source of a pod's label.
const SOURCES: [&str; 4] = ["", "", "k8s:", "any:"];

/// A selector with up to two requirements. Keys get one of `sources` in front.
pub(super) fn over(dice: &mut Dice, keys: &[Key], sources: &[&str]) -> Value {
    let mut selector = json!({});
    for _ in 0..dice.weighted(&[(4, 0), (6, 1), (1, 2)]) {
        let key = dice.pick(keys);
        require(dice, &mut selector, key, sources);
    }
    selector
}

pub(super) fn require(dice: &mut Dice, selector: &mut Value, (key, values): Key, sources: &[&str]) {
    // Of `tier` and `any:tier` in one `matchLabels` Cilium keeps one, at random.
    if entries(&selector["matchLabels"]).any(|(written, _)| written.ends_with(key)) {
        return;
    }
    let key = format!("{}{key}", dice.pick(sources));
    let expression = match dice.weighted(&[(4, ""), (2, "In"), (2, "NotIn"), (2, "Exists"), (1, "DoesNotExist")]) {
        "" => return selector["matchLabels"][key] = dice.pick(values).into(),
        operator @ ("In" | "NotIn") => json!({"key": key, "operator": operator, "values": dice.some(2, values)}),
        operator => json!({"key": key, "operator": operator}),
    };
    push(&mut selector["matchExpressions"], expression);
}

/// Appends to a list that may be absent.
fn push(list: &mut Value, element: Value) {
    match list.as_array_mut() {
        Some(list) => list.push(element),
        None => *list = json!([element]),
    }
}

/// An `endpointSelector`. It may name a namespace, also another than the policy's.
pub(super) fn subject(dice: &mut Dice) -> Value {
    pods(dice, &[(8, NAMESPACE), (12, TEAM), (12, ACCOUNT)])
}

/// An element of `fromEndpoints` or `toEndpoints`.
pub(super) fn peer(dice: &mut Dice) -> Value {
    if dice.one_in(15) {
        let label = dice.pick(&["host", "remote-node", "health", "init", "kube-apiserver", "world-ipv4"]);
        return json!({"matchLabels": {format!("reserved:{label}"): ""}});
    }
    pods(dice, &[(3, NAMESPACE), (6, TEAM), (10, ACCOUNT), (4, CLUSTER)])
}

/// A selector of pods that names each of `special` one time in so many.
fn pods(dice: &mut Dice, special: &[(usize, Key)]) -> Value {
    let mut selector = over(dice, &POD_KEYS, &SOURCES);
    for (times, key) in special {
        if dice.one_in(*times) {
            require(dice, &mut selector, *key, &SOURCES);
        }
    }
    selector
}
