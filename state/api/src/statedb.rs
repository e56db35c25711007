//! `/statedb`: the agent's tables.

use serde::{Deserialize, Serialize};

/// A table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Table {
    /// Its name.
    pub name: String,
    /// Number of rows.
    pub rows: usize,
    /// Its revision.
    pub revision: u64,
    /// The sources that have not sent their complete initial state yet.
    pub pending: Vec<String>,
}

/// How far the kernel has followed a table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Realized {
    /// The revision of the table that the kernel's maps reflect.
    pub revision: u64,
}
