//! Reports the state of each remote cluster.

use std::collections::BTreeSet;

use api::{ClusterMesh, RemoteCluster};

use super::Health;

// === impl Health ===

impl Health {
    /// Returns all configured remote clusters.
    pub(crate) fn mesh(&self) -> ClusterMesh {
        let now = runtime::now();
        let (ages, heartbeats) = (self.store.cluster.freshness.ages(now), self.store.cluster.freshness.heartbeats(now));
        let tables = &self.tables;
        let (nodes, ips) = (tables.nodes.snapshot(), tables.ips.snapshot());
        let (identities, services) = (tables.identities.snapshot(), tables.global_services.snapshot());
        let slices = tables.remote_slices.snapshot();
        let (remotes, rejected) = (tables.remote_clusters.snapshot(), tables.rejected.snapshot());
        let cluster = |row: &tables::RemoteCluster| {
            let name = row.name.as_str();
            RemoteCluster {
                num_nodes: nodes.count("cluster", name),
                num_endpoints: ips.count("cluster", name),
                num_identities: identities.count("cluster", name),
                num_shared_services: services.count("cluster", name),
                num_endpoint_slices: slices.count("cluster", name),
                num_rejected: rejected.count("cluster", name),
                ..clustermesh::describe(row, &ages, &heartbeats)
            }
        };
        let names: BTreeSet<_> = services.iter().map(|row| &row.service.name).collect();
        ClusterMesh { clusters: remotes.iter().map(|row| cluster(row)).collect(), num_global_services: names.len() }
    }
}
