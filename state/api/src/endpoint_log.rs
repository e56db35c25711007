//! `/endpoint/{id}/log` and `/endpoint/{id}/healthz`.

use serde::{Deserialize, Serialize};

/// A state change of an endpoint.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EndpointChange {
    /// Unix time in milliseconds.
    pub time: u64,
    /// The new state.
    pub state: String,
    /// The reason.
    pub reason: String,
}

/// The health of an endpoint.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct EndpointHealth {
    /// The worst of the states below: `OK`, `Pending`, `Failure`.
    pub overall_health: String,
    /// The state of its eBPF programs and map entries.
    pub bpf: String,
    /// The state of its policy entries.
    pub policy: String,
    /// Whether it is connected to the network.
    pub connected: bool,
    /// The problems, one sentence each.
    pub problems: Vec<String>,
}
