//! A process's connection to the store of a cluster: its leases, its locks, and its imports of the cluster's state.
//!
//! ```text
//!                ├── leases ───────── exporter <── table `exports`      keys that end with the process
//!   ClusterStore ├── lock leases ──── locks                             free when released, or else after 25 s
//!                └── import ───────── heartbeat, nodes, identities, ips ──> tables
//! ```
//! Nothing here waits for the store to answer. Every process opens its stores with it, so that all of them hold leases, take
//! locks and report the same way.

use std::sync::Arc;
use std::time::Duration;

use kvstore::{Backend, LOCK_LEASE_TTL, Leases, Locks};
use model::{ClusterId, ClusterIdLayout, ClusterName, NodeName, Source};
use runtime::Tasks;
use statedb::{Reader, Writer};
use tables::{Alarm, AppliedObject, Export, Identity, IpClaim, NodeRow, Rejected, ServiceAddresses};

use crate::{Exporter, Freshness, Import, Metrics};

/// Timeout for releasing locks: the store may have stopped before this process.
const GIVE_BACK: Duration = Duration::from_secs(2);

/// Whose store it is, and how long our keys stay there.
#[derive(Debug, Clone)]
pub struct Cluster {
    /// Its name.
    pub name: ClusterName,
    /// Its number.
    pub id: ClusterId,
    /// How many clusters its mesh can have.
    pub layout: ClusterIdLayout,
    /// How long leased keys outlive their writer.
    pub lease_ttl: Duration,
    /// How many keys share a lease; `None` for the default.
    pub keys_per_lease: Option<usize>,
}

/// Where a process reports what it finds in a store.
#[derive(Clone)]
pub struct Reports {
    /// Keys that break a rule.
    pub rejected: Writer<Rejected>,
    /// What an operator should look at.
    pub alarms: Writer<Alarm>,
    /// Counters.
    pub metrics: Metrics,
    /// The age of the data from each cluster's store.
    pub freshness: Freshness,
}

/// A store that a process reads and writes. Clones share their leases and locks.
#[derive(Clone)]
pub struct ClusterStore {
    /// The store itself.
    pub backend: Arc<dyn Backend>,
    /// The leases of keys that expire with the process.
    pub leases: Arc<Leases>,
    /// The leases of the locks.
    pub lock_leases: Arc<Leases>,
    /// Locks that the process holds.
    pub locks: Arc<Locks>,
    /// How a prefix of the store becomes a table.
    pub import: Import,
    /// The age of the data from each store.
    pub freshness: Freshness,
    cluster: Cluster,
    tasks: Tasks,
}

// === impl ClusterStore ===

impl ClusterStore {
    /// Opens the store, and keeps its leases alive until the tasks stop.
    pub fn open(tasks: &Tasks, backend: Arc<dyn Backend>, cluster: Cluster, reports: &Reports) -> Self {
        let leases = match cluster.keys_per_lease {
            Some(keys) => Leases::with_max_keys(Arc::clone(&backend), cluster.lease_ttl, keys),
            None => Leases::new(Arc::clone(&backend), cluster.lease_ttl),
        };
        let lock_leases = Leases::new(Arc::clone(&backend), LOCK_LEASE_TTL);
        let locks = Locks::new(Arc::clone(&backend), Arc::clone(&lock_leases));
        tasks.spawn("leases", Arc::clone(&leases).keep_alive());
        tasks.spawn("lock-leases", Arc::clone(&lock_leases).keep_alive());
        tasks.spawn("locks", Arc::clone(&locks).release_abandoned());
        let import = Import {
            store: Arc::clone(&backend),
            cluster: cluster.name.clone(),
            source: Source::Kvstore,
            cached: false,
            leased: false,
            rejected: reports.rejected.clone(),
            alarms: reports.alarms.clone(),
            metrics: reports.metrics.clone(),
            health: reports.freshness.store(&cluster.name, cluster.lease_ttl),
            validator: None,
            exporter: None,
            limits: None,
        };
        let freshness = reports.freshness.clone();
        Self { backend, leases, lock_leases, locks, import, freshness, cluster, tasks: tasks.clone() }
    }

    /// Whose store it is.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Returns the writer that keeps the keys of table `exports` in the store. `owned`: as for [`Exporter::new`].
    pub fn exporter(&self, exports: Reader<Export>, owned: Vec<String>) -> Exporter {
        Exporter::new(Arc::clone(&self.backend), Arc::clone(&self.leases), exports, owned)
    }

    /// Follows the operator's heartbeat, which tells how fresh the store is.
    pub fn import_heartbeat(&self) {
        self.tasks.spawn("import-heartbeat", self.import.clone().heartbeat());
    }

    /// Follows the cluster's nodes; `own` is what this process writes itself.
    pub fn import_nodes(&self, own: Option<NodeName>, nodes: Writer<NodeRow>) {
        self.tasks.spawn("import-nodes", self.import.clone().nodes(self.cluster.id, own, nodes));
    }

    /// Follows the cluster's identities.
    pub fn import_identities(&self, identities: Writer<Identity>) {
        let import = self.import.clone().identities(self.cluster.id, self.cluster.layout, identities);
        self.tasks.spawn("import-identities", import);
    }

    /// Follows the cluster's addresses.
    pub fn import_ips(&self, ips: Writer<IpClaim>) {
        self.tasks.spawn("import-ips", self.import.clone().ips(self.cluster.id, self.cluster.layout, ips));
    }

    /// Follows the addresses that the operator gave to Services.
    pub fn import_service_addresses(&self, addresses: Writer<ServiceAddresses>) {
        self.tasks.spawn("import-service-addresses", self.import.clone().service_addresses(addresses));
    }

    /// Follows the objects of `causeway apply`.
    pub fn import_applied_objects(&self, objects: Writer<AppliedObject>) {
        self.tasks.spawn("import-applied-objects", self.import.clone().applied_objects(objects));
    }

    /// Releases the locks, so that others need not wait for our lease to expire. Call it once this process has stopped
    /// writing. Returns whether they were released.
    pub async fn give_back_locks(&self) -> bool {
        match tokio::time::timeout(GIVE_BACK, self.lock_leases.give_back()).await {
            Ok(Ok(())) => return true,
            Ok(Err(error)) => {
                tracing::warn!(error = error.full(), "cannot release the lock: it ends with its lease")
            }
            Err(_) => tracing::warn!("releasing the lock took too long: it ends with its lease"),
        }
        false
    }
}
