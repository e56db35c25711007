//! A summary of the alarms in `/healthz`: it fits on a screen, whatever their number.

use serde::{Deserialize, Serialize};

/// The number of alarms, and the most important groups.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlarmSummary {
    /// Number of all alarms.
    pub total: usize,
    /// Number of alarms that make the agent degraded.
    pub degrading: usize,
    /// The groups: those that degrade the agent first, then the largest. Some groups may be left out, so their counts
    /// can be less than `total`.
    pub groups: Vec<AlarmGroup>,
}

/// Alarms with the same cause.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlarmGroup {
    /// Number of alarms.
    pub count: usize,
    /// Number of those that make the agent degraded.
    pub degrading: usize,
    /// The name of the first one.
    pub name: String,
    /// The message of the first one.
    pub message: String,
}
