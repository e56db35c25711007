//! The documents with which `causeway policy test` checks suggested policies.

use std::collections::{BTreeMap, BTreeSet};

use model::{ClusterName, Labels, Protocol, keys};
use serde_json::{Value, json};

use crate::End;
use crate::policy_test::{API_VERSION, KIND};
use crate::recording::Key;
use crate::world::CLUSTER;

pub(super) fn of(cases: &BTreeSet<Key>, labels: &BTreeMap<&End, &Labels>, cluster: &ClusterName) -> Vec<Value> {
    let ends: BTreeSet<&End> = cases.iter().flat_map(|case| [&case.from, &case.to]).collect();
    let spec = json!({"cluster": cluster.as_str(), "flows": Vec::from_iter(cases.iter().map(flow))});
    let test = json!({"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": "recorded"}, "spec": spec});
    ends.into_iter().filter_map(|end| pod(end, labels.get(end)?)).chain((!cases.is_empty()).then_some(test)).collect()
}

fn pod(end: &End, labels: &Labels) -> Option<Value> {
    let End::Pod { cluster, namespace, name } = end else { return None };
    let own: BTreeMap<_, _> =
        labels.iter().filter(|label| super::is_own(label)).map(|it| (it.key(), it.value())).collect();
    let metadata = json!({"name": name, "namespace": namespace, "labels": own, "annotations": {CLUSTER: cluster}});
    let account = labels.value(None, keys::POLICY_SERVICE_ACCOUNT).unwrap_or("default");
    Some(json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"serviceAccountName": account}}))
}

fn flow(Key { from, to, port, query }: &Key) -> Value {
    let to = if let End::Resolved(_, address) = to { address.to_string() } else { to.to_string() };
    let mut flow = json!({"from": from.to_string(), "to": to, "verdict": "allowed"});
    match port.proto {
        Protocol::Icmp => flow["icmp"] = port.port.into(),
        Protocol::Icmpv6 => flow["icmpv6"] = port.port.into(),
        protocol => (flow["port"], flow["protocol"]) = (port.port.into(), protocol.to_string().into()),
    }
    if let Some(name) = query {
        flow["dns"] = name.as_str().into();
    }
    flow
}
