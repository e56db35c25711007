//! Table `exports`: the etcd keys that this process owns.
//!
//! Written by controllers of the agent, the operator and the clustermesh API server. Read by `reflector`, which makes
//! etcd equal to the table.

use std::sync::Arc;

use statedb::Row;

/// A key that this process owns, and the value that it must have.
#[derive(Debug, Clone, PartialEq)]
pub struct Export {
    /// The whole key.
    pub key: Arc<str>,
    /// The exact bytes of its value.
    pub value: Arc<[u8]>,
    /// Whether the key is attached to the process's lease, so that etcd deletes it when the process is gone for a lease
    /// TTL.
    pub leased: bool,
}

impl Row for Export {
    type Key = Arc<str>;
    const TABLE: &'static str = "exports";
    const COLUMNS: &'static [&'static str] = &["KEY", "LEASED", "VALUE"];

    fn key(&self) -> Arc<str> {
        Arc::clone(&self.key)
    }

    fn cells(&self) -> Vec<String> {
        vec![self.key.to_string(), self.leased.to_string(), String::from_utf8_lossy(&self.value).into_owned()]
    }
}
