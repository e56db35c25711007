//! The lock that lets only one mirror at a time write into a store. A process that waits for the lock counts as ready.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use clustermesh::Gate;
use kvstore::{LockError, LockGuard, Locks};
use reflector::ClusterStore;
use tokio::sync::mpsc;

use super::Shared;
use super::key_loss::KeyLoss;

/// How long to wait for the lock before this process reports that it stands by. The
/// previous holder may just be stopping.
const SOON: Duration = Duration::from_secs(10);

/// Timeout of each later request for the lock. The request stays in the lock's queue all that time.
const LOCK_TIMEOUT: Duration = Duration::from_secs(3600);

/// Delay after a failed attempt.
const RETRY: Duration = Duration::from_secs(2);

/// The lock, while this process holds it.
pub(super) struct Leadership {
    lock: LockGuard,
    /// Reports that the lock's lease is lost.
    lost: mpsc::UnboundedReceiver<Bytes>,
}

impl Leadership {
    /// Waits for the lock. Calls `stand_by` once if another process holds it.
    pub(super) async fn acquire(cluster: &ClusterStore, stand_by: impl FnOnce()) -> Self {
        let lost = cluster.lock_leases.lost_keys(wire::lock::KVSTOREMESH_PATH);
        let lock = elected(&cluster.locks, stand_by).await;
        tracing::info!("holding the lock: mirroring");
        Self { lock, lost }
    }

    /// Takes the lock again whenever it is lost, and keeps the gate to our store closed meanwhile.
    pub(super) async fn keep(mut self, cluster: &ClusterStore, gate: &Gate, shared: &Shared) {
        while self.lost.recv().await.is_some() {
            tracing::error!("the lock's lease is lost: another kvstoremesh may be writing, so we do not");
            gate.close();
            shared.metrics.leader.set(0);
            // Release the old lock first: it is exclusive within a process, too.
            drop(self.lock);
            self.lock = elected(&cluster.locks, || {}).await;
            // Discard late reports about the lease of the old lock.
            while self.lost.try_recv().is_ok() {}
            tracing::info!("holding the lock again: mirroring");
            gate.open(Arc::clone(&cluster.backend));
            shared.metrics.leader.set(1);
            // Sending fails only without mirrors, and then nobody has lost keys.
            shared.losses.send(KeyLoss::Everything).ok();
        }
    }
}

async fn elected(locks: &Locks, stand_by: impl FnOnce()) -> LockGuard {
    let mut stand_by = Some(stand_by);
    let mut within = SOON;
    loop {
        match locks.lock(wire::lock::KVSTOREMESH_PATH, within).await {
            Ok(guard) => return guard,
            Err(LockError::Timeout { .. }) => {
                if let Some(stand_by) = stand_by.take() {
                    tracing::info!("another kvstoremesh holds the lock: standing by");
                    stand_by();
                }
                within = LOCK_TIMEOUT;
            }
            Err(error) => {
                tracing::warn!(error = runtime::chain(&error), "cannot request the lock");
                runtime::sleep(RETRY).await;
            }
        }
    }
}
