//! A remote cluster as the API shows it, for agents and mirrors alike. What is counted of it they know themselves.

use std::time::Duration;

use api::{RemoteConfig, RemoteSynced};
use model::ClusterName;
use reflector::SourceAge;
use tables::RemoteCluster;

/// `ages` and `heartbeats` are those of all clusters.
pub fn describe(row: &RemoteCluster, ages: &[SourceAge], heartbeats: &[(ClusterName, Duration)]) -> api::RemoteCluster {
    let config = row.config.as_ref();
    let stalest = ages.iter().filter(|age| age.cluster == row.name).filter_map(|age| age.age).max();
    let heartbeat = heartbeats.iter().find(|(cluster, _)| *cluster == row.name).map(|(_, age)| *age);
    api::RemoteCluster {
        name: row.name.to_string(),
        ready: row.is_ready(),
        connected: row.connected,
        status: row.status.to_string(),
        config: RemoteConfig {
            required: true,
            retrieved: config.is_some(),
            cluster_id: config.map_or(0, |config| config.id.get()),
            kvstoremesh: config.is_some_and(|config| config.cached),
            sync_canaries: config.is_some_and(|config| config.synced_canaries),
            service_exports_enabled: config.and_then(|config| config.service_exports),
            endpoint_slices_export_mode: config.map_or_else(String::new, |config| config.endpoint_slices.to_owned()),
        },
        synced: RemoteSynced {
            nodes: row.synced.nodes,
            endpoints: row.synced.endpoints,
            identities: row.synced.identities,
            services: row.synced.services,
            endpoint_slices: row.synced.endpoint_slices,
            service_exports: row.synced.service_exports,
        },
        num_failures: usize::try_from(row.failures).unwrap_or(usize::MAX),
        last_failure: row.last_failure,
        staleness: stalest.as_ref().map(Duration::as_secs_f64),
        heartbeat_age: heartbeat.as_ref().map(Duration::as_secs_f64),
        ..api::RemoteCluster::default()
    }
}
