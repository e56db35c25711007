//! Finds the nodes that most others cannot reach, from the reports of all agents. The result goes to all agents, and
//! the backends on these nodes are left out of what other clusters see.
//!
//! ```text
//!   unreachable/<node> (each agent, leased) ──> health::lost ──> lost (leased) ──> agents
//!                                                    └──> departed ──> backends of global services
//! ```
//! While the store is unavailable, the result stays as it is.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kvstore::{Backend, Event, follow};
use model::{ClusterName, NodeName};
use statedb::{Reader, Writer};
use tables::{Departed, Export, NodeRow};
use wire::own;

pub(crate) struct Inputs {
    pub(crate) store: Arc<dyn Backend>,
    pub(crate) cluster: ClusterName,
    pub(crate) nodes: Reader<NodeRow>,
    pub(crate) departed: Writer<Departed>,
    pub(crate) exports: Writer<Export>,
}

/// Counts the reports. Runs until dropped.
pub(crate) async fn run(inputs: Inputs) {
    let prefix = own::unreachable_prefix(&inputs.cluster);
    let (mut follower, driver) = follow(Arc::clone(&inputs.store), prefix.clone());
    let count = async {
        let mut says: BTreeMap<NodeName, BTreeSet<NodeName>> = BTreeMap::new();
        let (mut listed, mut changes) = (false, inputs.nodes.watch());
        loop {
            if listed && inputs.nodes.snapshot().is_initialised() {
                inputs.tell(&says);
            }
            let events = tokio::select! {
                events = follower.next() => events,
                () = changes.changed() => continue,
            };
            for event in events.into_iter().flatten() {
                let voter = |key: &[u8]| {
                    let name = std::str::from_utf8(key).ok()?.strip_prefix(&prefix)?;
                    NodeName::try_new(name).ok()
                };
                match event {
                    Event::Created(kv) | Event::Modified(kv) => {
                        if let Some(voter) = voter(&kv.key) {
                            says.insert(voter, own::decode_nodes(&kv.value));
                        }
                    }
                    Event::Deleted { key, .. } => drop(voter(&key).and_then(|voter| says.remove(&voter))),
                    Event::ListDone => listed = true,
                    Event::StoreUnknown | Event::Relisted { .. } => {}
                }
            }
        }
    };
    tokio::select! {
        () = driver => {}
        () = count => {}
    }
}

// === impl Inputs ===

impl Inputs {
    fn tell(&self, says: &BTreeMap<NodeName, BTreeSet<NodeName>>) {
        let rows = self.nodes.snapshot();
        let ours = || rows.iter().filter(|row| row.node.cluster == self.cluster);
        let lost = health::lost(&ours().map(|row| row.node.name.clone()).collect(), says);
        let gone = ours()
            .filter(|row| lost.contains(&row.node.name))
            .flat_map(|row| row.node.pod_cidrs().map(|prefix| Departed { prefix, node: row.node.name.clone() }));
        let gone: Vec<Departed> = gone.collect();
        self.departed.write(|txn| {
            txn.retain(|row| gone.contains(row));
            for row in gone.iter().cloned() {
                txn.upsert(row);
            }
        });
        let (key, value) = (own::lost_key(&self.cluster).into(), own::encode_nodes(lost.iter()).into());
        match lost.is_empty() {
            true => drop(self.exports.delete(&key)),
            false => drop(self.exports.upsert(Export { key, value, leased: true })),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kvstore::fake::Fake;
    use model::{ClusterId, Node};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn what_most_nodes_say_is_told_to_all_and_taken_back() {
        let fake = Fake::new();
        let ((nodes, read), (departed, gone), (exports, told)) = (statedb::table(), statedb::table(), statedb::table());
        let cluster: ClusterName = "east".parse().unwrap();
        for (at, name) in (1..).zip(["a", "b", "c"]) {
            let mut node = Node::new(name.parse().unwrap(), cluster.clone(), ClusterId::NONE);
            node.ipv4_alloc_cidr = format!("10.0.{at}.0/24").parse().ok();
            nodes.upsert(NodeRow { node: Arc::new(node) });
        }
        let says = |voter: &str, value: &'static str| {
            let key = own::unreachable_key(&cluster, &voter.parse().unwrap());
            let fake = fake.clone();
            async move { fake.put(key.into(), value.into(), None).await.unwrap() }
        };
        let is = |lost: &'static str| {
            let value = |row: &Export| String::from_utf8_lossy(&row.value).into_owned();
            told.wait_for(move |rows| rows.iter().map(|row| value(row)).collect::<String>() == lost)
        };
        let inputs = Inputs { store: Arc::new(fake.clone()), cluster: cluster.clone(), nodes: read, departed, exports };
        let story = async {
            says("a", "c").await;
            tokio::time::sleep(Duration::from_secs(1)).await;
            assert!(gone.snapshot().is_empty(), "one of two is not most");
            says("b", "c").await;
            is("c").await;
            assert_eq!(gone.snapshot().text().lines().count(), 2, "{}", gone.snapshot().text());
            fake.delete(own::unreachable_key(&cluster, &"a".parse().unwrap()).into()).await.unwrap();
            is("").await;
            assert!(gone.snapshot().is_empty());
        };
        tokio::select! {
            () = run(inputs) => {}
            done = tokio::time::timeout(Duration::from_secs(60), story) => done.unwrap(),
        }
    }
}
