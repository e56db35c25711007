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
mod process;
mod ready;
mod removed_clusters;
mod status;
#[cfg(test)]
mod tests;
mod transactions;

use std::collections::BTreeSet;
use std::future::Future;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use clustermesh::{Connect, Gate, Guards, Mesh, Own, Quotas, Reads, Trust, Withdrawal};
use jiff::Timestamp;
use kvstore::{Backend, Leases};
use model::{ClusterIdLayout, ClusterName};
use prometheus::Registry;
use reflector::{Cluster, ClusterStore, Freshness, Import, Reports, StoreHealth};
use runtime::{Ready, Tasks};
use statedb::{Database, Writer};
use tables::Alarm;
use tokio::sync::{Semaphore, broadcast, oneshot, watch};

pub(crate) use self::args::{Args, MirrorArgs};
use self::claims::Claims;
use self::key_loss::KeyLoss;
use self::metrics::Metrics;
use self::mirror::Mirror;
pub(crate) use self::process::{Kvstoremesh, run};
use self::ready::ReadyTimeouts;
use self::removed_clusters::Drains;
use self::status::{Mirrored, Status};
use self::transactions::Writes;

/// How long to wait for the list of our own nodes. After that, addresses of remote clusters are checked without it.
const OWN_NODES: Duration = Duration::from_secs(5);

/// Capacity of the channel that reports lost keys to the mirrors. A mirror that misses reports
/// assumes that it lost all keys.
const MAX_LOSSES: usize = 64;

/// How many clusters are listed at the same time: enough to keep our store busy with writes.
const MAX_LISTING: usize = 24;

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
    /// Transactions to our own store.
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
    let (all, opened) = (tasks.clone(), cluster.clone());
    tasks.spawn("mirror", async move {
        let ClusterStore { backend: store, leases, locks, .. } = &cluster;
        let mut lost = cluster.lock_leases.lost_keys(wire::lock::KVSTOREMESH_PATH);
        let mut ready = Some(ready);
        let mut tell = || {
            if let Some(ready) = ready.take() {
                ready.ready();
            }
        };
        let mut lock = Some(leader::elected(locks, &mut tell).await);
        tracing::info!("holding the lock: mirroring");
        metrics.leader.set(1);
        // Closed while another process may be writing to our store. Writes wait until it is open again.
        let gate = Gate::new(watch::Sender::new(0));
        gate.open(Arc::clone(store));
        let (behind, store) = (store, Arc::new(gate.clone()) as Arc<dyn Backend>);
        let claims = config.validate.then(|| Claims::new(config.own.clone(), config.trust));
        let (own, health) = (Arc::clone(&store), StoreHealth::new(config.lease_ttl));
        let import = Import { store: own, health, ..cluster.import.clone() };
        let mut own_nodes = claims.as_ref().map(|claims| Box::pin(claims.follow(import)) as Task<()>);
        let (writes, write) = Writes::new(Arc::clone(&store));
        let shared = Arc::new(Shared {
            leases: Arc::clone(leases),
            layout: config.own.layout,
            claims,
            quotas: config.guards.quotas,
            withdrawal: config.withdrawal,
            losses: broadcast::channel(MAX_LOSSES).0,
            generations: AtomicU64::new(0),
            list_permits: Arc::new(Semaphore::new(MAX_LISTING)),
            drains: Drains::new(&all, &store, leases, config.keep_removed),
            mirrors,
            alarms,
            metrics,
            writes,
        });
        let hold = async {
            while lost.recv().await.is_some() {
                tracing::error!("the lock's lease is lost: another kvstoremesh may be writing, so we do not");
                gate.close();
                shared.metrics.leader.set(0);
                // Release the old lock first: it is exclusive within a process, too.
                lock = None;
                lock = Some(leader::elected(locks, || {}).await);
                // Discard late reports about the lease of the old lock.
                while lost.try_recv().is_ok() {}
                tracing::info!("holding the lock again: mirroring");
                gate.open(Arc::clone(behind));
                shared.metrics.leader.set(1);
                // Sending fails only without mirrors, and then nobody has lost keys.
                shared.losses.send(KeyLoss::Everything).ok();
            }
        };
        let (names, found) = oneshot::channel();
        let listed = |known: Option<&BTreeSet<ClusterName>>| {
            let known = known.cloned().unwrap_or_default();
            shared.claims.iter().for_each(|claims| claims.release_others(&known));
            drop(names.send(known));
        };
        let mirrors = mesh
            .follow(all, config.directory, listed, |name, health, broken| Mirror::new(&shared, name, health, broken));
        let follow = async {
            if let Some(claims) = &shared.claims
                && tokio::time::timeout(OWN_NODES, claims.restore(&*store)).await.is_err()
            {
                tracing::warn!("our own nodes are not known yet: others' addresses are judged without them");
            }
            mirrors.await;
        };
        let wait = async {
            // The sender is dropped only together with this task.
            let names = found.await.unwrap_or_default();
            ready::wait(names, clusters_reader, config.ready_timeouts).await;
            tell();
            mirrored(&shared.metrics);
            std::future::pending::<()>().await;
        };
        let beat = async {
            if config.heartbeat {
                // Leases are requested by name, and the key of the heartbeat serves as the name of its lease.
                reflector::keep_heartbeat(Arc::clone(&store), Arc::clone(leases)).await;
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = follow => {}
            () = wait => {}
            () = beat => {}
            () = pending(&mut own_nodes) => {}
            () = key_loss::run(Arc::clone(&store), shared.losses.clone()) => {}
            () = hold => {}
            () = write => {}
        }
        drop(lock);
    });
    (status, opened)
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
