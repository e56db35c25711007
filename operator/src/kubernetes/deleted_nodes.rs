//! Removes a node from the store when its Node object is deleted, as `causeway node remove` does.
//!
//! The store has a mark for each node that has had a Node. So a deletion is noticed even if no operator ran at the time,
//! and hosts that are not part of Kubernetes are left alone. A node whose agent still runs stays until the agent stops:
//! its pods still have their addresses.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;
use futures_util::future::join_all;
use k8s::{Connection, WatchedKind};
use kvstore::{Backend, Op, Txn, list};
use model::{ClusterName, NodeName};
use reflector::{AGENT_ANSWERS_WITHIN, is_agent_running};
use serde_json::Value;
use statedb::Snapshot;
use wire::own;

use crate::NodeKeys;

/// Interval between two looks at nodes that still run, and at a store that may have lost the marks.
const RETRY: Duration = Duration::from_secs(30);
/// Marks in one transaction; etcd takes 128 operations.
const BATCH: usize = 100;

/// Runs until the future is dropped.
pub(super) async fn run(connection: Connection, store: &dyn Backend, cluster: &ClusterName) {
    let (writer, nodes) = statedb::table();
    let only_name = |_, object: &mut Value| {
        object.take();
        Some(String::new())
    };
    let observe = k8s::observe(connection, vec![WatchedKind::nodes()], only_name, writer);
    let names = || nodes.snapshot().iter().filter_map(|row| NodeName::try_new(&row.name).ok()).collect();
    let follow = async {
        nodes.wait_for(Snapshot::is_initialised).await;
        let mut changes = nodes.watch();
        loop {
            if let Err(error) = round(store, cluster, names).await {
                tracing::warn!(error = format!("{error:#}"), "cannot remove deleted nodes; trying again");
            }
            tokio::time::timeout(RETRY, changes.changed()).await.ok();
        }
    };
    tokio::select! {
        () = observe => {}
        () = follow => {}
    }
}

async fn round(store: &dyn Backend, cluster: &ClusterName, nodes: impl Fn() -> BTreeSet<NodeName>) -> Result<()> {
    let prefix = own::kubernetes_nodes_prefix(cluster);
    let name = |key: &[u8]| NodeName::try_new(str::from_utf8(key).ok()?.strip_prefix(&prefix)?).ok();
    let marked: BTreeSet<_> = list(store, prefix.clone(), 0).await?.kvs.iter().filter_map(|kv| name(&kv.key)).collect();
    let existing = nodes();
    for new in existing.difference(&marked).collect::<Vec<_>>().chunks(BATCH) {
        let marks: Vec<Op> = new.iter().map(|node| Op::put(format!("{prefix}{node}"), "", None)).collect();
        store.txn(Txn::when([]).then(marks)).await?;
    }
    let deleted: Vec<&NodeName> = marked.difference(&existing).collect();
    let running =
        join_all(deleted.iter().map(|node| is_agent_running(store, cluster, node, AGENT_ANSWERS_WITHIN))).await;
    for (node, is_running) in deleted.into_iter().zip(running) {
        if !is_running? && !nodes().contains(node) {
            let removed = NodeKeys::find(store, cluster, node).await?.remove(store).await?;
            store.delete(format!("{prefix}{node}").into()).await?;
            tracing::info!(%node, removed, "removed a node whose Node was deleted");
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use kvstore::fake::Fake;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_stopped_node_that_had_a_node_object_is_removed() {
        let (store, east): (_, ClusterName) = (Fake::new(), "east".parse().unwrap());
        let names = |text: &'static str| move || text.split(' ').map(|name| name.parse().unwrap()).collect();
        let publish = async |name: &str| {
            let key = wire::node::key(&east, &name.parse().unwrap());
            store.put(key.into(), "{}".into(), None).await.unwrap();
        };
        for name in ["host", "kept", "running", "stopped"] {
            publish(name).await;
        }
        round(&store, &east, names("kept running stopped")).await.unwrap();
        let agent = async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            publish("running").await;
        };
        tokio::join!(round(&store, &east, names("kept")), agent).0.unwrap();
        let left = async || {
            let nodes = list(&store, "cilium/state/nodes/v1/east/", 0).await.unwrap().kvs;
            nodes.iter().map(|kv| String::from_utf8_lossy(&kv.key[27..]).into_owned()).collect::<Vec<_>>()
        };
        assert_eq!(left().await, ["host", "kept", "running"]);
        round(&store, &east, names("kept")).await.unwrap();
        assert_eq!(left().await, ["host", "kept"]);
    }
}
