//! `/service`: the load-balanced services.

use serde::{Deserialize, Serialize};

/// A frontend with its backends.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Service {
    /// The ID in the eBPF maps; absent until it is written.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<u16>,
    /// The service's namespace.
    pub namespace: String,
    /// The service's name.
    pub name: String,
    /// `ClusterIP`, `NodePort`, `ExternalIPs`, `LoadBalancer` or `HostPort`.
    pub service_type: String,
    /// The address.
    pub frontend_address: FrontendAddress,
    /// The backends.
    pub backend_addresses: Vec<Backend>,
}

/// An address, port and protocol.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FrontendAddress {
    /// The address.
    pub ip: String,
    /// The port.
    pub port: u16,
    /// The protocol.
    pub protocol: String,
}

/// A backend.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backend {
    /// The address.
    pub ip: String,
    /// The port.
    pub port: u16,
    /// The protocol.
    pub protocol: String,
    /// Its state.
    pub state: String,
    /// The cluster ID; 0 for this cluster.
    #[serde(rename = "clusterID")]
    pub cluster_id: u32,
    /// Whether the service's affinity prefers the side of this backend: local or remote.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub preferred: bool,
}
