//! Detects that our store has lost mirrored keys, by watching a few keys of each cluster: its
//! canaries and its configuration.
//!
//! Ended leases show a loss too, but minutes later. Until then, readers would take an emptied store for complete.

use std::sync::Arc;

use kvstore::{Backend, Event, Following, Revision};
use model::ClusterName;
use tokio::sync::broadcast;
use tokio::sync::broadcast::error::RecvError;

use super::core::Core;

/// The common prefixes of all clusters' canaries and of all clusters' configurations.
const PREFIXES: [&str; 2] = ["cilium/synced/", wire::cluster_config::PREFIX];

/// A possible loss of mirrored keys.
#[derive(Debug, Clone)]
pub(super) enum KeyLoss {
    /// A key of this cluster was deleted at this revision.
    Key(ClusterName, Revision),
    /// Our store may have been replaced or restored.
    Everything,
}

/// Reports losses to the mirrors. Runs until dropped.
pub(super) async fn run(store: Arc<dyn Backend>, losses: broadcast::Sender<KeyLoss>) {
    let [canaries, configs] = PREFIXES.map(|prefix| watch(Arc::clone(&store), prefix, losses.clone()));
    tokio::select! {
        () = canaries => {}
        () = configs => {}
    }
}

async fn watch(store: Arc<dyn Backend>, prefix: &'static str, losses: broadcast::Sender<KeyLoss>) {
    let mut following = Following::new(store, prefix);
    loop {
        for event in following.next().await {
            let found = match event {
                Event::Deleted { key, revision } => {
                    cluster_of(prefix, &key).map(|cluster| KeyLoss::Key(cluster, revision))
                }
                Event::StoreUnknown => Some(KeyLoss::Everything),
                _ => None,
            };
            // Sending fails only without mirrors, and then nothing can be lost.
            found.map(|found| losses.send(found).ok());
        }
    }
}

/// Whether the mirror of this cluster has lost keys. If it missed reports, it must assume so.
pub(super) fn concerns(loss: &Result<KeyLoss, RecvError>, cluster: &ClusterName, core: &Core) -> bool {
    match loss {
        Ok(KeyLoss::Key(of, revision)) => of == cluster && core.has_written_before(*revision),
        Ok(KeyLoss::Everything) | Err(RecvError::Lagged(_)) => true,
        Err(RecvError::Closed) => false,
    }
}

fn cluster_of(prefix: &str, key: &[u8]) -> Option<ClusterName> {
    let cluster = wire::key::name_after(prefix, key)?.split('/').next()?;
    ClusterName::try_new(cluster).ok()
}
