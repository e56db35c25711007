//! The claims of all clusters, shared by the validator of each cluster.

use std::sync::Arc;
use std::time::Duration;

use model::{ClusterName, Prefix};
use parking_lot::{Mutex, MutexGuard};
use reflector::ClaimsVersion;
use statedb::Reader;
use tables::{Frontend, NodeRow};
use tokio::sync::watch;

use super::claims::Claims;

/// Claims are checked again at most this often.
const SETTLE: Duration = Duration::from_millis(50);

/// Knows who has which address, in all clusters.
pub struct ClaimRegistry {
    nodes: Reader<NodeRow>,
    frontends: Option<Reader<Frontend>>,
    /// The claims, with the revisions of the tables from which they were read.
    claims: Mutex<((u64, u64), Claims)>,
    versions: watch::Sender<ClaimsVersion>,
}

// === impl ClaimRegistry ===

impl ClaimRegistry {
    /// What these tables say: nodes of all clusters, or of our own alone.
    pub fn new(own: ClusterName, nodes: Reader<NodeRow>, frontends: Option<Reader<Frontend>>) -> Arc<Self> {
        let claims = Claims::new(own, nodes.changes(), frontends.as_ref().map(Reader::changes));
        let versions = watch::Sender::new(ClaimsVersion::default());
        Arc::new(Self { nodes, frontends, claims: Mutex::new(((0, 0), claims)), versions })
    }

    /// Tells the imports when to check claims again. Runs until dropped.
    pub async fn run(self: Arc<Self>) {
        let mut nodes = self.nodes.watch();
        let mut frontends = self.frontends.as_ref().map(Reader::watch);
        loop {
            tokio::select! {
                () = nodes.changed() => {}
                () = async {
                    match &mut frontends {
                        Some(frontends) => frontends.changed().await,
                        None => std::future::pending().await,
                    }
                } => {}
            }
            tokio::time::sleep(SETTLE).await;
            self.publish();
        }
    }

    /// Pins ranges to a cluster: it may claim nothing else, and no other cluster may claim them.
    pub fn pin(&self, cluster: &ClusterName, pins: &[Prefix]) {
        self.claims().pin(cluster, pins);
        self.publish();
    }

    /// Marked changed when a judgement may come out differently.
    pub fn versions(&self) -> watch::Receiver<ClaimsVersion> {
        self.versions.subscribe()
    }

    /// What the tables say now.
    pub(super) fn claims(&self) -> impl std::ops::DerefMut<Target = Claims> + '_ {
        let mut held = self.claims.lock();
        let frontends = self.frontends.as_ref().map_or(0, |table| table.snapshot().revision());
        let revisions = (self.nodes.snapshot().revision(), frontends);
        if held.0 != revisions {
            held.1.refresh();
            held.0 = revisions;
        }
        MutexGuard::map(held, |held| &mut held.1)
    }

    fn publish(&self) {
        let now = self.claims().version();
        self.versions.send_if_modified(|known| std::mem::replace(known, now) != now);
    }
}
