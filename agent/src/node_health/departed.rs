//! Reports the nodes that do not answer this one, and decides which pods are gone with them.
//!
//! ```text
//!   node-health ──> whom we do not reach ──> unreachable/<our node> ──operator──> lost
//!                        └── and most others neither, or its Pod object is gone ──> departed ──> loadbalancer
//! ```
//! A pod counts as gone only if its node does not answer this one, and either most other nodes do not reach that node
//! or the pod's object was deleted. A node that is cut off reaches no other node, but the others report only that node
//! as unreachable, so it removes no pods. While the store is down, no new reports arrive.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use kvstore::{Backend, Event, follow};
use model::{NodeName, Prefix};
use statedb::{Change, Reader, Row, Writer};
use tables::{Departed, Export, IpClaim, NodeHealth, NodeRow, Pod, Reach};
use wire::own;

/// Maximum number of nodes in our key. If more are unreachable at one time, the cluster has larger problems.
const NAMED: usize = 100;

/// Number of deleted pods to remember. The store keeps their addresses until the lease of their node's agent ends.
const REMEMBERED: usize = 10_000;

pub(super) struct Inputs {
    pub(super) own: health::NodeKey,
    pub(super) store: Arc<dyn Backend>,
    pub(super) health: Reader<NodeHealth>,
    pub(super) nodes: Reader<NodeRow>,
    pub(super) pods: Reader<Pod>,
    pub(super) ips: Reader<IpClaim>,
    pub(super) exports: Writer<Export>,
    pub(super) departed: Writer<Departed>,
}

/// The current reports about nodes and pods.
#[derive(Default)]
struct Known {
    /// Nodes of our cluster that do not answer this node.
    silent: BTreeSet<NodeName>,
    /// Nodes that most other nodes do not reach, by the operator's count.
    lost: BTreeSet<NodeName>,
    /// Pods whose objects were deleted, the oldest first.
    deleted: VecDeque<<Pod as Row>::Key>,
}

/// Keeps the report and the table of departed pods up to date. Runs until the future is dropped.
pub(super) async fn run(inputs: Inputs) {
    let key = own::lost_key(&inputs.own.0);
    let (mut verdict, driver) = follow(Arc::clone(&inputs.store), key.clone());
    let work = async {
        let (mut health, mut pods) = (inputs.health.changes(), inputs.pods.changes());
        let mut known = Known::default();
        loop {
            let before = known.silent.clone();
            let mut news = false;
            for change in health.drain() {
                known.note(&inputs.own, &change);
            }
            if known.silent != before {
                inputs.say(&known.silent);
                news = true;
            }
            for change in pods.drain() {
                known.note_pod(&change);
                news = true;
            }
            if news {
                inputs.mark(&known);
            }
            tokio::select! {
                () = health.wait() => {}
                () = pods.wait() => {}
                Some(events) = verdict.next() => {
                    for event in events {
                        match event {
                            Event::Created(kv) | Event::Modified(kv) if kv.key == key.as_bytes() => {
                                known.lost = own::decode_nodes(&kv.value);
                            }
                            Event::Deleted { key: gone, .. } if gone == key.as_bytes() => known.lost.clear(),
                            _ => {}
                        }
                    }
                    inputs.mark(&known);
                }
            }
        }
    };
    tokio::select! {
        () = driver => {}
        () = work => {}
    }
}

// === impl Known ===

impl Known {
    fn note(&mut self, own: &health::NodeKey, change: &Change<NodeHealth>) {
        let row = change.row();
        if row.cluster != own.0 || row.name == own.1 {
            return;
        }
        let endpoint = row.endpoint.as_ref().map(|path| path.reach);
        // A firewall may block probes of the node's own address, so the overlay must fail too. A node without a health
        // endpoint is never counted: it may run an earlier version, or a Cilium agent that has none.
        let silent = row.host.reach == Reach::Unreachable && endpoint == Some(Reach::Unreachable);
        match silent && matches!(change, Change::Upsert(_)) {
            true => drop(self.silent.insert(row.name.clone())),
            false => drop(self.silent.remove(&row.name)),
        }
    }

    fn note_pod(&mut self, change: &Change<Pod>) {
        let key = change.row().key();
        self.deleted.retain(|pod| *pod != key);
        if matches!(change, Change::Delete(_)) {
            self.deleted.push_back(key);
        }
        if self.deleted.len() > REMEMBERED {
            self.deleted.pop_front();
        }
    }
}

// === impl Inputs ===

impl Inputs {
    /// Writes the nodes that do not answer to the store. Deletes the key if all answer.
    fn say(&self, silent: &BTreeSet<NodeName>) {
        let key: Arc<str> = own::unreachable_key(&self.own.0, &self.own.1).into();
        if silent.is_empty() {
            self.exports.delete(&key);
            return;
        }
        let value = own::encode_nodes(silent.iter().take(NAMED)).into();
        self.exports.upsert(Export { key, value, leased: true });
    }

    fn mark(&self, known: &Known) {
        let gone = self.gone(known);
        self.departed.write(|txn| {
            txn.retain(|row| gone.contains(row));
            for row in gone.iter().cloned() {
                txn.upsert(row);
            }
        });
    }

    fn gone(&self, known: &Known) -> Vec<Departed> {
        let rows = self.nodes.snapshot();
        let mut gone = Vec::new();
        for name in &known.silent {
            let Some(row) = rows.get(&(self.own.0.clone(), name.clone())) else { continue };
            let departed = |prefix: Prefix| Departed { prefix, node: name.clone() };
            if known.lost.contains(name) {
                gone.extend(row.node.pod_cidrs().map(departed));
            } else if !known.deleted.is_empty() {
                let ips = self.ips.snapshot();
                let deleted: BTreeSet<(&str, &str)> = known.deleted.iter().map(|(of, pod)| (&**of, &**pod)).collect();
                let of_node = |claim: &IpClaim| {
                    claim.origin.cluster == self.own.0
                        && claim.entry.host_ip.is_some_and(|host| row.node.addresses.iter().any(|own| own.ip == host))
                };
                let is_deleted = |claim: &IpClaim| {
                    let texts = &claim.entry.texts;
                    texts.namespace().zip(texts.pod_name()).is_some_and(|pod| deleted.contains(&pod))
                };
                let claims = ips.iter().filter(|claim| of_node(claim) && is_deleted(claim));
                gone.extend(claims.map(|claim| departed(claim.entry.prefix)));
            }
        }
        gone
    }
}

#[cfg(test)]
mod tests;
