//! `/cluster/health`: which nodes this one can reach. Cilium's agent has the same model on a separate socket.

use serde::{Deserialize, Serialize};

/// The result of the last probe of each node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterHealth {
    /// The node that sends the probes.
    pub local: SelfName,
    /// All nodes: this one first, then by name.
    pub nodes: Vec<NodeHealth>,
    /// When the last probe ended; empty before the first.
    pub timestamp: String,
    /// The time between two probes of a node.
    pub probe_interval: String,
}

/// The node that probes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SelfName {
    /// `<cluster>/<name>`.
    pub name: String,
}

/// The probe results of a node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct NodeHealth {
    /// `<cluster>/<name>`.
    pub name: String,
    /// For its own address.
    pub host: HostHealth,
    /// For its health address, through the overlay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health_endpoint: Option<HostHealth>,
}

/// The probed addresses: always one.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct HostHealth {
    /// The address.
    pub primary_address: PathHealth,
}

/// The probe results of an address.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct PathHealth {
    /// The address.
    pub ip: String,
    /// The result of the last probes: `reachable`, `unreachable` or `unknown`.
    pub reach: String,
    /// The last ICMP probe.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub icmp: Option<Connectivity>,
    /// The last HTTP probe of the agent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub http: Option<Connectivity>,
}

/// A probe result.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Connectivity {
    /// The latency in nanoseconds; 0 without a response.
    pub latency: u64,
    /// The error; empty if there was none.
    pub status: String,
}

/// A summary for the status.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct HealthSummary {
    /// Number of nodes that are reachable at all addresses.
    pub reachable: usize,
    /// Number of nodes without enough probes.
    pub unknown: usize,
    /// Number of all nodes, including this one.
    pub total: usize,
    /// When the last probe ended; empty before the first.
    pub timestamp: String,
    /// The first ten unreachable nodes.
    pub unreachable: Vec<NodeHealth>,
}
