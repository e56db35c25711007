//! kvstoremesh: copies remote clusters' data into the store that this cluster's agents read, so that agents connect to
//! one store and not to hundreds.
//!
//! ```text
//!   directory ──clustermesh::Mesh──> a connection per cluster ──Gate──> Mirror ──Core──> 128 keys a transaction ──> our store
//!                                                                                                    cilium/cache/, synced/
//! ```
//! Values are copied unchanged, unless agents would refuse them (`key_rules`).
//! A canary is written after the last key of its resource, so readers know when a resource
//! is complete. Only one mirror at a time writes into a store; the others wait for its lock.
//!
//! Mirrored keys are deleted when their cluster deletes them or the user removes the cluster. An outage of either
//! store, or a restart of this process, deletes nothing: the keys are on leases, and the next mirror moves them to new
//! ones. One exception is optional: services of a cluster that is lost for too long (`clustermesh::Withdrawal`).
//!
//! Deliberately absent: values in memory, other than the addresses of nodes and a few refused keys.

mod args;
mod claims;
mod core;
mod key_loss;
mod key_rules;
mod leader;
mod metrics;
mod mirror;
mod mirroring;
mod process;
mod ready;
mod removed_clusters;
mod status;
#[cfg(test)]
mod tests;
mod transactions;

use std::future::Future;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use clustermesh::{Connect, Guards, Mesh, Own, Quotas, Reads, Trust, Withdrawal};
use jiff::Timestamp;
use kvstore::{Backend, Leases};
use model::ClusterIdLayout;
use prometheus::Registry;
use reflector::{Cluster, ClusterStore, Freshness, Reports};
use runtime::{Ready, Tasks};
use statedb::{Database, Writer};
use tables::Alarm;
use tokio::sync::{Semaphore, broadcast};

pub(crate) use self::args::{Args, MirrorArgs};
use self::claims::Claims;
use self::key_loss::KeyLoss;
use self::metrics::Metrics;
use self::mirroring::{Mirroring, Outputs};
pub(crate) use self::process::{Kvstoremesh, run};
use self::ready::ReadyTimeouts;
use self::removed_clusters::Drains;
use self::status::{Mirrored, Status};
use self::transactions::Writes;

/// The configuration of kvstoremesh.
pub(crate) struct Config {
    own: Own,
    connect: Connect,
    directory: Option<PathBuf>,
    lease_ttl: Duration,
    withdrawal: Withdrawal,
    ready_timeouts: ReadyTimeouts,
    validate: bool,
    trust: Trust,
    guards: Guards,
    heartbeat: bool,
    keep_removed: bool,
}

/// What all mirrors of the process share.
struct Shared {
    /// Our own store, and transactions to it.
    store: Arc<dyn Backend>,
    writes: Writes,
    /// The leases of mirrored keys, by name. The mirrors put up to 1,000 keys on each.
    leases: Arc<Leases>,
    layout: ClusterIdLayout,
    /// The addresses of our own and other clusters, to check new ones against; `None`: values are not checked.
    claims: Option<Claims>,
    quotas: Quotas,
    withdrawal: Withdrawal,
    losses: broadcast::Sender<KeyLoss>,
    drains: Arc<Drains>,
    generations: AtomicU64,
    /// Permits to list a whole cluster.
    list_permits: Arc<Semaphore>,
    mirrors: Writer<Mirrored>,
    alarms: Writer<Alarm>,
    metrics: Metrics,
}

type Task<T> = Pin<Box<dyn Future<Output = T> + Send>>;

// === impl Shared ===

impl Shared {
    fn next_generation(&self) -> u64 {
        self.generations.fetch_add(1, Ordering::Relaxed)
    }
}

/// Mirrors into this store while this process holds its lock. Sets `ready` once readers no longer wait for this
/// process, and calls `mirrored` once the clusters that were configured at the start are mirrored or timed out.
fn start(
    tasks: &Tasks,
    store: Arc<dyn Backend>,
    config: Config,
    registry: &Registry,
    ready: Ready,
    mirrored: impl FnOnce(&Metrics) + Send + 'static,
) -> (Status, ClusterStore) {
    let database = Database::default();
    let (mirrors, mirrors_reader) = database.table();
    let (remote_clusters, clusters_reader) = database.table();
    let (alarms, alarm_reader) = database.table::<Alarm>();
    reflector::observe_alarms(alarm_reader.clone(), registry);
    let freshness = Freshness::default();
    let status = Status {
        remote_clusters: clusters_reader.clone(),
        mirrors: mirrors_reader,
        alarms: alarm_reader,
        freshness: freshness.clone(),
        database,
    };
    let metrics = Metrics::new(registry, status.clone());
    let reports = Reports {
        rejected: statedb::table().0,
        alarms: alarms.clone(),
        metrics: reflector::Metrics::unregistered(),
        freshness: freshness.clone(),
    };
    // The mirrors count the keys on each lease themselves.
    let own = Cluster { keys_per_lease: Some(1), ..config.own.of_store(config.lease_ttl) };
    let cluster = ClusterStore::open(tasks, store, own, &reports);
    let mesh = Mesh {
        own: config.own.clone(),
        connect: Arc::clone(&config.connect),
        guards: config.guards,
        lease_ttl: config.lease_ttl,
        freshness,
        reads: Reads::Everything,
        remote_clusters,
        alarms: alarms.clone(),
        noticed_within: config.withdrawal.failover_after,
    };
    let mirroring =
        Mirroring { tasks: tasks.clone(), cluster: cluster.clone(), config, mesh, clusters: clusters_reader };
    tasks.spawn("mirror", mirroring.run(Outputs { mirrors, alarms, metrics }, ready, mirrored));
    (status, cluster)
}

/// The value of a canary: the current time. No reader uses it.
fn now_text() -> Bytes {
    // A time outside of jiff's range comes from a wrong clock, so its exact value does not matter.
    wire::synced::encode(Timestamp::try_from(runtime::wall()).unwrap_or(Timestamp::MAX)).into()
}

async fn pending<T>(task: &mut Option<Task<T>>) -> T {
    match task {
        Some(task) => task.await,
        None => std::future::pending().await,
    }
}
