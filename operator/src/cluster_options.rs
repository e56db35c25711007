//! Keeps the options that hosts get when they join, and that are compared when clusters meet.
//!
//! They change only once all nodes have the new ones, so a node with a mistake in its file passes it on to nobody. Agents never take
//! options from the store, or each host could turn the encryption of all others off.

use std::collections::BTreeSet;
use std::time::Duration;

use model::{ClusterName, ClusterOptions};
use statedb::{Reader, Snapshot, Writer};
use tables::{Export, NodeRow};

/// Between two passes over all nodes.
const PAUSE: Duration = Duration::from_secs(1);

/// Runs until dropped.
pub(crate) async fn keep(cluster: ClusterName, nodes: Reader<NodeRow>, exports: Writer<Export>) {
    let mut watch = nodes.watch();
    nodes.wait_for(Snapshot::is_initialised).await;
    loop {
        if let Some(options) = of_all(&cluster, &nodes.snapshot()) {
            let key = wire::own::options_key(&cluster).into();
            exports.upsert(Export { key, value: options.to_string().into_bytes().into(), leased: false });
        }
        runtime::sleep(PAUSE).await;
        watch.changed().await;
    }
}

/// `None` unless the nodes that publish their options agree.
fn of_all(cluster: &ClusterName, nodes: &Snapshot<NodeRow>) -> Option<ClusterOptions> {
    let own = nodes.iter().filter(|row| row.node.cluster == *cluster);
    let mut different: BTreeSet<ClusterOptions> = own.filter_map(|row| row.node.cluster_options()).collect();
    different.pop_first().filter(|_| different.is_empty())
}
