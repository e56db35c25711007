//! Table `kept-objects`: applied objects that are in force on this host although the store lacks them.
//!
//! Written by `k8s`; read by the agent, which tells the other hosts.

use std::sync::Arc;

use statedb::Row;

/// One such object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeptObject {
    /// As in [`AppliedObject`](crate::AppliedObject).
    pub name: Arc<str>,
    /// The Unix time up to which deletes are those of earlier objects of that name.
    pub preceding_delete: Option<u64>,
}

impl Row for KeptObject {
    type Key = Arc<str>;
    const TABLE: &'static str = "kept-objects";
    const COLUMNS: &'static [&'static str] = &["OBJECT"];

    fn key(&self) -> Arc<str> {
        Arc::clone(&self.name)
    }

    fn cells(&self) -> Vec<String> {
        vec![self.name.to_string()]
    }
}
