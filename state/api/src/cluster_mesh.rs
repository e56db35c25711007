//! The remote clusters in `/healthz`. Zero values are left out, as in Cilium.

use serde::{Deserialize, Serialize};

/// Remote clusters.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct ClusterMesh {
    /// All configured clusters.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub clusters: Vec<RemoteCluster>,
    /// Number of services that remote clusters export.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub num_global_services: usize,
}

/// A remote cluster. Zero values are left out, as in Cilium.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct RemoteCluster {
    /// Its name.
    pub name: String,
    /// Whether it is ready.
    #[serde(skip_serializing_if = "is_false")]
    pub ready: bool,
    /// Whether there is a working connection.
    #[serde(skip_serializing_if = "is_false")]
    pub connected: bool,
    /// The connection's state, or why it is not ready.
    pub status: String,
    /// Its configuration.
    pub config: RemoteConfig,
    /// Which resources have been listed completely.
    pub synced: RemoteSynced,
    /// Nodes.
    #[serde(skip_serializing_if = "is_zero")]
    pub num_nodes: usize,
    /// Addresses.
    #[serde(skip_serializing_if = "is_zero")]
    pub num_endpoints: usize,
    /// Identities.
    #[serde(skip_serializing_if = "is_zero")]
    pub num_identities: usize,
    /// Exported services.
    #[serde(skip_serializing_if = "is_zero")]
    pub num_shared_services: usize,
    /// Endpoint slices.
    #[serde(skip_serializing_if = "is_zero")]
    pub num_endpoint_slices: usize,
    /// Services of the MCS API.
    #[serde(skip_serializing_if = "is_zero")]
    pub num_service_exports: usize,
    /// Number of connection failures.
    #[serde(skip_serializing_if = "is_zero")]
    pub num_failures: usize,
    /// Time of the last failure, as a Unix timestamp in seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_failure: Option<u64>,
    /// Maximum age of its data in seconds; absent before the first list.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub staleness: Option<f64>,
    /// Seconds since its operator's last heartbeat was seen.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub heartbeat_age: Option<f64>,
    /// Number of invalid keys, which are ignored.
    #[serde(skip_serializing_if = "is_zero")]
    pub num_rejected: usize,
}

/// The configuration of a remote cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct RemoteConfig {
    /// Whether a configuration is required: always.
    pub required: bool,
    /// Whether the configuration was read.
    pub retrieved: bool,
    /// The cluster ID.
    pub cluster_id: u32,
    /// Whether its data comes from a mirror.
    pub kvstoremesh: bool,
    /// Whether it announces which prefixes are complete.
    pub sync_canaries: bool,
    /// Whether it exports services of the MCS API.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service_exports_enabled: Option<bool>,
    /// The format in which it exports backends; absent: only as services.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub endpoint_slices_export_mode: String,
}

/// Which resources have been listed completely.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct RemoteSynced {
    /// Nodes.
    pub nodes: bool,
    /// Addresses.
    pub endpoints: bool,
    /// Identities.
    pub identities: bool,
    /// Services.
    pub services: bool,
    /// Endpoint slices; absent while they are not read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoint_slices: Option<bool>,
    /// Services of the MCS API; absent while they are not read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service_exports: Option<bool>,
}

fn is_false(value: &bool) -> bool {
    !value
}

fn is_zero(value: &usize) -> bool {
    *value == 0
}
