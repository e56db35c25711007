//! `/healthz`: the status of the agent.

use serde::{Deserialize, Serialize};

use crate::{AlarmSummary, ClusterMesh, HealthSummary};

/// The whole status.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Healthz {
    /// The agent: the worst of the states below.
    pub cilium: Status,
    /// The store.
    pub kvstore: Status,
    /// Node name and cluster.
    pub node: String,
    /// The allocation of pod addresses.
    pub ipam: Vec<IpamStatus>,
    /// Remote clusters.
    pub cluster_mesh: ClusterMesh,
    /// Whether other nodes are reachable; absent for an agent of an earlier version, and for one without probes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_health: Option<HealthSummary>,
    /// The controllers.
    pub controllers: Vec<Controller>,
    /// The age of the data of each source.
    pub staleness: Vec<SourceStaleness>,
    /// The identity range of this cluster.
    pub identity_range: String,
    /// How eBPF programs are attached to interfaces: by tcx links or as clsact filters.
    #[serde(default)]
    pub attachment: String,
    /// The alarms.
    pub alarms: Vec<String>,
    /// A summary of the alarms; absent for an agent of an earlier version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alarm_summary: Option<AlarmSummary>,
    /// What the agent is still waiting for; empty if it is ready.
    pub waiting_for: Vec<String>,
    /// Details about the store.
    #[serde(default)]
    pub kvstore_detail: KvstoreDetail,
    /// The fill levels of the eBPF maps.
    #[serde(default)]
    pub maps: Vec<MapUse>,
    /// The number of invalid keys, by the cluster whose store has them.
    #[serde(default)]
    pub rejected: Vec<RejectedCount>,
    /// Number of running tasks. If one fails, the agent stops.
    #[serde(default)]
    pub tasks: usize,
    /// Versions of the software.
    #[serde(default)]
    pub versions: Versions,
}

/// Details about the store. Unknown values are absent.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct KvstoreDetail {
    /// Its configured endpoints.
    pub endpoints: Vec<String>,
    /// Number of reachable endpoints.
    pub connected: usize,
    /// Whether it has a leader, and so a quorum.
    pub quorum: bool,
    /// Its version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Its cluster id, hexadecimal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// Number of leases for the agent's keys.
    pub leases: usize,
    /// Number of leases for the agent's locks.
    pub lock_leases: usize,
    /// Seconds since the operator's last heartbeat was seen.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub heartbeat_age: Option<f64>,
    /// Seconds since its last response.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_answer_age: Option<f64>,
    /// Number of failed requests since the start.
    pub failures: u64,
}

/// The fill level of an eBPF map.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MapUse {
    /// Its name.
    pub name: String,
    /// Number of entries.
    pub entries: usize,
    /// Maximum number of entries.
    pub capacity: usize,
}

/// Invalid keys of a store, which are ignored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RejectedCount {
    /// The cluster.
    pub cluster: String,
    /// Number of keys.
    pub keys: usize,
}

/// Versions of the software.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Versions {
    /// Causeway.
    pub causeway: String,
    /// The kernel.
    pub kernel: String,
    /// The store, after its first response.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub store: Option<String>,
}

impl MapUse {
    /// The used fraction, from 0 to 1.
    pub fn pressure(&self) -> f64 {
        if self.capacity == 0 { 0.0 } else { self.entries as f64 / self.capacity as f64 }
    }
}

/// A state with a message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// The state.
    pub state: State,
    /// The message.
    pub msg: String,
}

/// Cilium's states.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum State {
    /// Healthy.
    Ok,
    /// Works with problems.
    Warning,
    /// Does not work.
    Failure,
    /// Not configured.
    Disabled,
}

/// The address pool of an IP family.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IpamStatus {
    /// The range.
    pub cidr: String,
    /// Number of addresses in use.
    pub used: usize,
    /// Number of all addresses, as text, because that of an IPv6 range is too large for a JSON number.
    pub total: String,
}

/// A controller of the agent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Controller {
    /// Its name.
    pub name: String,
    /// Number of waiting items.
    pub backlog: usize,
    /// Number of items whose last attempt failed.
    pub failing: usize,
    /// The last error.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,
}

/// The age of the data of a source.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SourceStaleness {
    /// The source.
    pub source: String,
    /// Seconds since the data was last confirmed as current.
    pub seconds: f64,
}
