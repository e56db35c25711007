//! Decides which operator leads: the one that holds the lock, for as long as the lock's lease lives.

use std::future::Future;
use std::time::Duration;

use prometheus::IntGauge;
use reflector::ClusterStore;
use tokio::sync::watch;

/// Timeout of a request for the lock. The request stays in the lock's queue all that time.
const LOCK_TIMEOUT: Duration = Duration::from_secs(3600);

/// The delay before the lock is requested again after a failure.
const RETRY: Duration = Duration::from_secs(2);

pub(crate) struct Election {
    /// The store that has the lock.
    pub(crate) cluster: ClusterStore,
    pub(crate) path: String,
    /// The name of this operator in logs.
    pub(crate) identity: String,
    /// Whether this operator leads, for tasks that also run while it does not.
    pub(crate) leading: watch::Sender<bool>,
    /// 1 while this operator leads.
    pub(crate) gauge: IntGauge,
}

// === impl Election ===

impl Election {
    /// Runs `lead` whenever this operator leads, until `stop`. Then the next operator can lead immediately.
    pub(crate) async fn run<F: Future<Output = ()>>(self, stop: impl Future<Output = ()>, lead: impl Fn() -> F) {
        tokio::select! {
            () = self.stand(lead) => {}
            () = stop => {}
        }
        // `lead` is dropped, so another operator may lead now. This also removes our request from the lock's queue.
        if self.cluster.give_back_locks().await {
            tracing::info!(identity = self.identity, "released the leader lock");
        }
    }

    /// Runs `lead` whenever this operator leads, and drops it as soon as the lock's lease is lost. Never returns.
    async fn stand<F: Future<Output = ()>>(&self, lead: impl Fn() -> F) {
        loop {
            let mut lost = self.cluster.lock_leases.lost_keys(self.path.clone());
            let guard = match self.cluster.locks.lock(&self.path, LOCK_TIMEOUT).await {
                Ok(guard) => guard,
                Err(kvstore::LockError::Timeout { .. }) => continue,
                Err(error) => {
                    let source = std::error::Error::source(&error).map(ToString::to_string);
                    tracing::warn!(%error, source, "cannot run for leader");
                    runtime::sleep(RETRY).await;
                    continue;
                }
            };
            // If the lease was lost while the lock was being acquired, the guard holds nothing.
            if lost.try_recv().is_err() {
                tracing::info!(identity = self.identity, "became the leader");
                self.gauge.set(1);
                self.leading.send_replace(true);
                tokio::select! {
                    () = lead() => {}
                    _ = lost.recv() => {}
                }
                self.leading.send_replace(false);
                self.gauge.set(0);
                tracing::warn!(identity = self.identity, "no longer the leader: the lease of the lock is lost");
            }
            drop(guard);
            // Wait until our old key is deleted, or we would queue behind ourselves.
            runtime::sleep(RETRY).await;
        }
    }
}
