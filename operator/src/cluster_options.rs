//! Keeps the options that hosts get when they join, and that are compared when clusters meet.
//!
//! Each changes only once all nodes have its new value, so a node with a mistake in its file passes it on to nobody. Agents never take
//! options from the store, or each host could turn the encryption of all others off.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kvstore::{Backend, Event, Following};
use model::{ClusterName, ClusterOptions};
use statedb::{Reader, Snapshot, Writer};
use tables::{Export, NodeRow};

/// Between two passes over all nodes.
const PAUSE: Duration = Duration::from_secs(1);

pub(crate) struct Inputs {
    pub(crate) store: Arc<dyn Backend>,
    pub(crate) cluster: ClusterName,
    pub(crate) nodes: Reader<NodeRow>,
    pub(crate) exports: Writer<Export>,
}

/// Runs until dropped.
pub(crate) async fn keep(Inputs { store, cluster, nodes, exports }: Inputs) {
    let key = wire::own::options_key(&cluster);
    let mut kept = stored(Following::key(store, key.clone())).await;
    let mut watch = nodes.watch();
    nodes.wait_for(Snapshot::is_initialised).await;
    loop {
        kept = ClusterOptions::in_common(kept, &of_nodes(&cluster, &nodes.snapshot()));
        if let Some(options) = &kept {
            let value = options.to_string().into_bytes().into();
            exports.upsert(Export { key: key.clone().into(), value, leased: false });
        }
        runtime::sleep(PAUSE).await;
        watch.changed().await;
    }
}

/// What an earlier operator has kept.
async fn stored(mut following: Following) -> Option<ClusterOptions> {
    loop {
        for event in following.next().await {
            match event {
                Event::Created(kv) | Event::Modified(kv) => return String::from_utf8_lossy(&kv.value).parse().ok(),
                Event::ListDone => return None,
                _ => {}
            }
        }
    }
}

fn of_nodes(cluster: &ClusterName, nodes: &Snapshot<NodeRow>) -> BTreeSet<ClusterOptions> {
    let own = nodes.iter().filter(|row| row.node.cluster == *cluster);
    own.filter_map(|row| row.node.cluster_options()).collect()
}
