//! The tasks that an operator runs while it leads.

use std::sync::Arc;
use std::time::Duration;

use kvstore::Backend;
use prometheus::Registry;
use reflector::{ClusterStore, Exporter};
use statedb::reconciler::{Handle, Options};

use crate::database::Tables;
use crate::{Config, exposure, identity_gc, lock_gc, node_gc, pod_ranges, service_addresses, services};

/// Everything that only one operator of a cluster may do at a time.
#[derive(Clone)]
pub(crate) struct Duties {
    cluster: ClusterStore,
    exporter: Exporter,
    /// Prefixes of the store in which only the leader writes.
    owned: [String; 2],
    identities: identity_gc::Inputs,
    pod_ranges: pod_ranges::Inputs,
    service_addresses: service_addresses::Inputs,
    nodes_gc_interval: Duration,
    tables: Tables,
    has_directory: bool,
}

// === impl Duties ===

impl Duties {
    pub(crate) fn new(cluster: &ClusterStore, config: &Config, tables: &Tables, registry: &Registry) -> Self {
        let name = &config.own.name;
        let owned = [wire::service::prefix, wire::service_export::prefix].map(|of| of(wire::Source::State, name));
        Self {
            cluster: cluster.clone(),
            exporter: cluster.exporter(tables.exports.read.clone(), owned.to_vec()),
            owned,
            identities: identity_gc::Inputs {
                store: Arc::clone(&cluster.backend),
                locks: Arc::clone(&cluster.locks),
                cluster: name.clone(),
                range: config.own.layout.allocation_range(config.own.id),
                pace: config.identity_gc,
                lease_ttl: config.lease_ttl,
                metrics: identity_gc::Metrics::new(registry),
            },
            pod_ranges: pod_ranges::Inputs {
                store: Arc::clone(&cluster.backend),
                cluster: name.clone(),
                pools: config.pools.clone(),
                displaced_pool: config.displaced_pool.clone(),
                ip_pools: config.multi_pool.then(|| tables.ip_pools.read.clone()),
                lease_ttl: config.lease_ttl,
                nodes: tables.nodes.read.clone(),
                cilium_nodes: config.kubernetes.is_some().then(|| tables.node_objects.read.clone()),
                services: config.kubernetes.is_some().then(|| tables.services.read.clone()),
                ips: tables.ips.read.clone(),
                alarms: tables.alarms.write.clone(),
            },
            service_addresses: service_addresses::Inputs {
                store: Arc::clone(&cluster.backend),
                cluster: name.clone(),
                ranges: config.service_ranges,
                pod_ranges: config.pools.iter().flat_map(|pool| pool.ranges().to_vec()).collect(),
                ip_pools: tables.ip_pools.read.clone(),
                services: tables.services.read.clone(),
                nodes: tables.nodes.read.clone(),
                alarms: tables.alarms.write.clone(),
            },
            nodes_gc_interval: config.nodes_gc_interval,
            tables: tables.clone(),
            has_directory: config.objects.is_directory(),
        }
    }

    /// Runs until the future is dropped.
    pub(crate) async fn run(self) {
        let store = || Arc::clone(&self.cluster.backend) as Arc<dyn Backend>;
        let [services, service_exports] = self.owned.clone().map(|prefix| self.exporter.clone().follow_own(prefix));
        tokio::select! {
            () = self.exporter.clone().run(Handle::new(Options::default())) => {}
            () = services => {}
            () = service_exports => {}
            () = self.keep_heartbeat() => {}
            () = identity_gc::run(self.identities.clone()) => {}
            () = lock_gc::run(store()) => {}
            () = self.assign_to_services() => {}
            () = node_gc::run(store(), self.identities.cluster.clone(), self.nodes_gc_interval) => {}
            () = pod_ranges::run(self.pod_ranges.clone()) => {}
        }
    }

    /// Readers take heartbeats as proof that the services which a store lacks were deleted, so an operator that does not know
    /// its services yet writes none.
    async fn keep_heartbeat(&self) {
        services::exported(&self.tables.exports.read).await;
        reflector::keep_heartbeat(Arc::clone(&self.cluster.backend), Arc::clone(&self.cluster.leases)).await;
    }

    /// Hands out cluster IPs and node ports. An operator without objects must not take back what another has handed out, and an
    /// API server does this itself.
    async fn assign_to_services(&self) {
        if !self.has_directory {
            self.tables.applied_objects.read.wait_for(|rows| !rows.is_empty()).await;
        }
        tokio::select! {
            () = exposure::store::run(&*self.cluster.backend, &self.identities.cluster, &self.tables) => {}
            () = service_addresses::run(self.service_addresses.clone()) => {}
        }
    }
}
