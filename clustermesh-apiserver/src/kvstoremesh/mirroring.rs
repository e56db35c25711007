//! The task that takes the lock, and then runs the mirrors of all clusters.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use clustermesh::{Gate, Mesh};
use kvstore::Backend;
use model::ClusterName;
use reflector::{ClusterStore, Import, StoreHealth};
use runtime::{Ready, Tasks};
use statedb::{Reader, Writer};
use tables::{Alarm, RemoteCluster};
use tokio::sync::{Semaphore, broadcast, oneshot, watch};

use super::claims::Claims;
use super::metrics::Metrics;
use super::mirror::Mirror;
use super::removed_clusters::Drains;
use super::status::Mirrored;
use super::transactions::Writes;
use super::{Config, Shared, Task, key_loss, leader, pending, ready};

/// How long to wait for the list of our own nodes. After that, addresses of remote clusters are checked without it.
const OWN_NODES: Duration = Duration::from_secs(5);

/// Capacity of the channel that reports lost keys to the mirrors. A mirror that misses reports
/// assumes that it lost all keys.
const MAX_LOSSES: usize = 64;

/// How many clusters are listed at the same time: enough to keep our store busy with writes.
const MAX_LISTING: usize = 24;

pub(super) struct Mirroring {
    pub(super) tasks: Tasks,
    pub(super) cluster: ClusterStore,
    pub(super) config: Config,
    pub(super) mesh: Mesh,
    pub(super) clusters: Reader<RemoteCluster>,
}

/// Where the mirrors report their state.
pub(super) struct Outputs {
    pub(super) mirrors: Writer<Mirrored>,
    pub(super) alarms: Writer<Alarm>,
    pub(super) metrics: Metrics,
}

impl Mirroring {
    pub(super) async fn run(self, outputs: Outputs, ready: Ready, mirrored: impl FnOnce(&Metrics)) {
        let Self { tasks, cluster, config, mesh, clusters } = self;
        let mut ready = Some(ready);
        let mut set_ready = || ready.take().into_iter().for_each(|ready| ready.ready());
        let leadership = leader::Leadership::acquire(&cluster, &mut set_ready).await;
        // Closed while another process may be writing to our store. Writes wait until it is open again.
        let gate = Gate::new(watch::Sender::new(0));
        gate.open(Arc::clone(&cluster.backend));
        let store: Arc<dyn Backend> = Arc::new(gate.clone());
        let claims = config.validate.then(|| Claims::new(config.own.clone(), config.trust));
        let health = StoreHealth::new(config.lease_ttl);
        let import = Import { store: Arc::clone(&store), health, ..cluster.import.clone() };
        let mut own_nodes = claims.as_ref().map(|claims| Box::pin(claims.follow(import)) as Task<()>);
        let (writes, write) = Writes::new(Arc::clone(&store));
        let Outputs { mirrors, alarms, metrics } = outputs;
        metrics.leader.set(1);
        let shared = Arc::new(Shared {
            store: Arc::clone(&store),
            leases: Arc::clone(&cluster.leases),
            layout: config.own.layout,
            claims,
            quotas: config.guards.quotas,
            withdrawal: config.withdrawal,
            losses: broadcast::channel(MAX_LOSSES).0,
            generations: AtomicU64::new(0),
            list_permits: Arc::new(Semaphore::new(MAX_LISTING)),
            drains: Drains::new(&tasks, &store, &cluster.leases, config.keep_removed),
            mirrors,
            alarms,
            metrics,
            writes,
        });
        let (names, found) = oneshot::channel();
        let listed = |known: Option<&BTreeSet<ClusterName>>| {
            let known = known.cloned().unwrap_or_default();
            shared.claims.iter().for_each(|claims| claims.release_others(&known));
            drop(names.send(known));
        };
        let mirrors = mesh
            .follow(tasks, config.directory, listed, |name, health, broken| Mirror::new(&shared, name, health, broken));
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
            ready::wait(names, clusters, config.ready_timeouts).await;
            set_ready();
            mirrored(&shared.metrics);
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = follow => {}
            () = wait => {}
            () = reflector::keep_heartbeat(Arc::clone(&store), Arc::clone(&cluster.leases)), if config.heartbeat => {}
            () = pending(&mut own_nodes) => {}
            () = key_loss::run(Arc::clone(&store), shared.losses.clone()) => {}
            () = leadership.keep(&cluster, &gate, &shared) => {}
            () = write => {}
        }
    }
}
