//! Table `applied-objects`: what the cluster's store has of `causeway apply` and `causeway delete`.
//!
//! Written by `reflector`; read by `k8s`, which keeps an object in force when its row goes.

use std::sync::Arc;

use statedb::Row;

/// One key of the store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppliedObject {
    /// `Kind/namespace/name`, or `Kind/name`.
    pub name: Arc<str>,
    pub value: AppliedValue,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AppliedValue {
    /// The object, unchecked.
    Json(Arc<[u8]>),
    Deleted {
        unix_secs: u64,
    },
}

impl Row for AppliedObject {
    type Key = Arc<str>;
    const TABLE: &'static str = "applied-objects";
    const COLUMNS: &'static [&'static str] = &["OBJECT", "BYTES"];

    fn key(&self) -> Arc<str> {
        Arc::clone(&self.name)
    }

    fn cells(&self) -> Vec<String> {
        let bytes = match &self.value {
            AppliedValue::Json(json) => json.len().to_string(),
            AppliedValue::Deleted { .. } => "deleted".to_owned(),
        };
        vec![self.name.to_string(), bytes]
    }
}
