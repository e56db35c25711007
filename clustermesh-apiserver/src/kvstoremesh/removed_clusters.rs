//! Deletes the mirrored keys of clusters that the user has removed, after a delay.
//!
//! ```text
//!   cluster-config is deleted now ──3 min──> canaries, then all keys ──(on failure: five retries)──> leases end
//! ```
//! New readers then no longer find the cluster, and current readers have time to disconnect: otherwise each of them
//! would receive a delete event for every key. A cluster that is added again within this time keeps its keys.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kvstore::{Backend, Error, Leases, Op, Txn};
use model::ClusterName;
use parking_lot::Mutex;
use runtime::{Backoff, Tasks};
use tokio::sync::watch;
use wire::key::Resource;
use wire::{Source, cluster_config, synced};

/// The delay between deleting the configuration and deleting everything else.
const GRACE: Duration = Duration::from_secs(180);

const RETRIES: u32 = 5;

/// The delay before the first retry. It doubles with each further retry.
const RETRY: Duration = Duration::from_secs(2);

pub(super) struct Drains {
    tasks: Tasks,
    store: Arc<dyn Backend>,
    leases: Arc<Leases>,
    /// Set by `--disable-drain-on-disconnection`.
    disabled: bool,
    leaving: Mutex<BTreeMap<ClusterName, Leaving>>,
}

/// A removed cluster whose keys are being deleted.
struct Leaving {
    /// Set to true when the cluster is added again.
    returns: watch::Sender<bool>,
    /// Closed once nothing is being deleted any more.
    ended: watch::Receiver<()>,
    /// The names of the leases that its keys are on.
    leases: Vec<Bytes>,
}

// === impl Drains ===

impl Drains {
    pub(super) fn new(tasks: &Tasks, store: &Arc<dyn Backend>, leases: &Arc<Leases>, disabled: bool) -> Arc<Self> {
        let (store, leases) = (Arc::clone(store), Arc::clone(leases));
        Arc::new(Self { tasks: tasks.clone(), store, leases, disabled, leaving: Mutex::default() })
    }

    /// Starts to delete a cluster's keys. `leases` names the leases that they are on, which end afterwards.
    pub(super) fn begin(self: &Arc<Self>, cluster: ClusterName, leases: Vec<Bytes>) {
        if self.disabled {
            return tracing::warn!(
                %cluster,
                "kept the mirrored keys of a removed cluster, as --disable-drain-on-disconnection asks"
            );
        }
        let (returns, mut returning) = watch::channel(false);
        let (end, ended) = watch::channel(());
        let before = self.leaving.lock().insert(cluster.clone(), Leaving { returns, ended, leases });
        let drains = Arc::clone(self);
        self.tasks.spawn_finite("kvstoremesh-drain", async move {
            let _end = end;
            // The cluster was removed, added and removed again within moments: stop the earlier deletion first.
            if let Some(mut before) = before {
                before.returns.send_replace(true);
                before.ended.changed().await.ok();
                before.leases.iter().for_each(|lease| drains.leases.abandon(lease));
            }
            if drains.drain(&cluster, &mut returning).await {
                let leaving = drains.leaving.lock().remove(&cluster);
                leaving.iter().flat_map(|leaving| &leaving.leases).for_each(|lease| drains.leases.abandon(lease));
            }
        });
    }

    /// Stops the deletion of a cluster and keeps the keys that are left. Returns the names of their leases.
    pub(super) async fn take_back(self: Arc<Self>, cluster: ClusterName) -> Vec<Bytes> {
        let Some(mut leaving) = self.leaving.lock().remove(&cluster) else { return Vec::new() };
        leaving.returns.send_replace(true);
        leaving.ended.changed().await.ok();
        leaving.leases
    }

    /// Returns false if the cluster was added again.
    async fn drain(&self, cluster: &ClusterName, returning: &mut watch::Receiver<bool>) -> bool {
        // Only this process retries, so the delays need no jitter.
        let mut backoff = Backoff::new(RETRY, Duration::MAX);
        for attempt in 0..=RETRIES {
            let grace = if attempt == 0 { GRACE } else { Duration::ZERO };
            match self.attempt(cluster, grace, returning).await {
                Ok(done) => return done,
                Err(error) => {
                    let error = error.full();
                    tracing::warn!(
                        %cluster, error, attempt,
                        "cannot delete the mirrored keys of a removed cluster; trying again"
                    );
                }
            }
            tokio::select! {
                () = runtime::sleep(backoff.next(1.0)) => {}
                _ = returning.changed() => return false,
            }
        }
        tracing::error!(
            %cluster,
            "gave up deleting the mirrored keys of a removed cluster: they stay until their leases end"
        );
        true
    }

    async fn attempt(
        &self,
        cluster: &ClusterName,
        grace: Duration,
        returning: &mut watch::Receiver<bool>,
    ) -> Result<bool, Error> {
        self.store.delete(cluster_config::key(cluster).into()).await?;
        tokio::select! {
            () = runtime::sleep(grace) => {}
            _ = returning.changed() => return Ok(false),
        }
        let source = Source::Cache(cluster);
        let keys = Resource::ALL.into_iter().map(|resource| source.prefix(resource, cluster));
        for prefix in std::iter::once(synced::prefix(cluster)).chain(keys) {
            self.store.txn(Txn::when([]).then([Op::DeletePrefix { prefix: prefix.into() }])).await?;
        }
        tracing::info!(%cluster, "deleted the mirrored keys of a removed cluster");
        Ok(true)
    }
}
