//! The status of each remote cluster: tables `mirrored-clusters` and `remote-clusters`, and both
//! in the format of Cilium's API.

use std::collections::BTreeMap;

use axum::extract::Path;
use axum::http::StatusCode;
use axum::routing::get;
use axum::{Json, Router};
use model::ClusterName;
use reflector::Freshness;
use statedb::{Database, Reader, Row};
use tables::{Alarm, RemoteCluster};
use wire::key::Resource;

/// What is copied of one cluster. Its mirror updates the row at least once per second.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Mirrored {
    pub(super) cluster: ClusterName,
    /// The number of keys of each resource.
    pub(super) entries: BTreeMap<Resource, usize>,
    /// How many keys were refused since the cluster is mirrored.
    pub(super) refused: u64,
    /// How many keys wait to be written.
    pub(super) waiting: usize,
}

/// The tables from which the status is computed.
#[derive(Clone)]
pub(super) struct Status {
    pub(super) remote_clusters: Reader<RemoteCluster>,
    pub(super) mirrors: Reader<Mirrored>,
    pub(super) alarms: Reader<Alarm>,
    pub(super) freshness: Freshness,
    /// All tables of the process, to show them as text.
    pub(super) database: Database,
}

// === impl Mirrored ===

impl Row for Mirrored {
    type Key = ClusterName;
    const TABLE: &'static str = "mirrored-clusters";
    const COLUMNS: &'static [&'static str] = &["CLUSTER", "KEYS", "REFUSED", "WAITING"];

    fn key(&self) -> ClusterName {
        self.cluster.clone()
    }

    fn cells(&self) -> Vec<String> {
        let keys: usize = self.entries.values().sum();
        vec![self.cluster.to_string(), keys.to_string(), self.refused.to_string(), self.waiting.to_string()]
    }
}

// === impl Status ===

impl Status {
    /// Every configured cluster, by name.
    pub(super) fn clusters(&self) -> Vec<api::RemoteCluster> {
        let now = runtime::now();
        let (ages, heartbeats) = (self.freshness.ages(now), self.freshness.heartbeats(now));
        let (mirrors, alarms) = (self.mirrors.snapshot(), self.alarms.snapshot());
        let cluster = |row: &RemoteCluster| {
            let mirrored = mirrors.get(&row.name);
            let count = |resource| mirrored.and_then(|mirrored| mirrored.entries.get(&resource)).copied().unwrap_or(0);
            // Cilium's format has no field for alarms.
            let is_about = |name: &str| name.split('/').nth(1) == Some(row.name.as_str());
            let alarms = alarms.iter().filter(|alarm| is_about(&alarm.name));
            let described = clustermesh::describe(row, &ages, &heartbeats);
            api::RemoteCluster {
                status: alarms.fold(described.status.clone(), |status, alarm| format!("{status}; {}", alarm.message)),
                num_nodes: count(Resource::Nodes),
                num_endpoints: count(Resource::Ip),
                num_identities: count(Resource::Identities),
                num_shared_services: count(Resource::Services),
                num_endpoint_slices: count(Resource::EndpointSlices),
                num_service_exports: count(Resource::ServiceExports),
                num_rejected: mirrored.map_or(0, |mirrored| usize::try_from(mirrored.refused).unwrap_or(usize::MAX)),
                ..described
            }
        };
        self.remote_clusters.snapshot().iter().map(|row| cluster(row)).collect()
    }

    /// Serves `GET /v1/cluster` as JSON, and `GET /v1/statedb/{table}` as text.
    pub(super) fn router(self) -> Router {
        let (status, database) = (self.clone(), self.database);
        let table = move |Path(name): Path<String>| {
            let text = database.text(&name).ok_or((StatusCode::NOT_FOUND, format!("there is no table {name:?}\n")));
            std::future::ready(text)
        };
        Router::new()
            .route(api::paths::CLUSTER, get(move || std::future::ready(Json(status.clusters()))))
            .route(&format!("{}/{{table}}", api::paths::STATEDB), get(table))
    }
}
