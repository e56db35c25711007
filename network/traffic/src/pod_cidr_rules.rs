//! Warns of rules whose CIDR or `ipBlock` lies within a pod range. They match no pod, because policy knows pods by identity.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::{Peer, Prefix, Rule};
use tables::Alarm;

use crate::Tables;

/// Nodes of a large mesh change all the time, and each check reads all rules.
const PAUSE: Duration = Duration::from_secs(2);
const CAUSE: &str = "policy/pod-cidr";

/// Runs until the future is dropped.
pub(super) async fn run(tables: Tables) {
    let (mut rules, mut nodes) = (tables.rules.watch(), tables.nodes.watch());
    let mut before: BTreeMap<String, Alarm> = BTreeMap::new();
    loop {
        let now = check(&tables);
        for gone in before.into_keys().filter(|name| !now.contains_key(name)) {
            tables.alarms.delete(&gone.into());
        }
        for alarm in now.values() {
            tables.alarms.upsert(alarm.clone());
        }
        before = now;
        tokio::select! {
            () = rules.changed() => {}
            () = nodes.changed() => {}
        }
        runtime::sleep(PAUSE).await;
    }
}

/// The alarms by name, one for each policy.
fn check(tables: &Tables) -> BTreeMap<String, Alarm> {
    let (rules, mut found) = (tables.rules.snapshot(), BTreeMap::new());
    let mut named = rules.iter().flat_map(|row| cidrs(&row.rule).map(|cidr| (&row.rule.resource, cidr))).peekable();
    if named.peek().is_none() {
        return found;
    }
    let ranges: BTreeSet<Prefix> = tables.nodes.snapshot().iter().flat_map(|row| row.node.pod_cidrs()).collect();
    for (policy, cidr) in named.filter(|(_, cidr)| cidr.widening().any(|wider| ranges.contains(&wider))) {
        let name = format!("{CAUSE}/{}/{}/{}", policy.kind.name(), policy.namespace, policy.name);
        let message =
            format!("policy {policy}: {cidr} is in a pod range, and matches no pod: select pods by their labels");
        found.insert(name.clone(), Alarm::notice(name, message).with_cause(CAUSE));
    }
    found
}

fn cidrs(rule: &Rule) -> impl Iterator<Item = Prefix> {
    let peers = rule.ingress.iter().chain(&rule.egress).flat_map(|entry| entry.peers.iter().flatten());
    peers.filter_map(|peer| if let Peer::Cidr(peer) = peer { Some(peer.cidr) } else { None })
}
