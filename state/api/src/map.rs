//! `/map`: the eBPF maps, and the agent's writes to them.

use serde::{Deserialize, Serialize};

/// A map.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Map {
    /// Its name.
    pub name: String,
    /// Number of entries.
    pub entries: usize,
    /// Maximum number of entries.
    pub capacity: usize,
    /// Number of entries that this agent wrote.
    pub updates: u64,
    /// Number of entries that it deleted.
    pub deletes: u64,
    /// Number of failed writes and deletions.
    pub errors: u64,
    /// The last error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,
}

/// An entry of a map.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MapRow {
    /// The key.
    pub key: String,
    /// The value.
    pub value: String,
}

/// A write to a map.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct MapEvent {
    /// Sequence number, which increases with every write.
    pub number: u64,
    /// Unix time in milliseconds.
    pub time: u64,
    /// `update` or `delete`.
    pub action: String,
    /// The key.
    pub key: String,
    /// The value; empty for a deletion.
    pub value: String,
    /// The error, if it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}
