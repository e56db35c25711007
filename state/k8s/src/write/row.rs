//! Table `kubernetes-writes`: what this process wants the API server to have.

use std::sync::Arc;

use serde_json::Value;
use statedb::Row;

/// A write. Deleting its row ends the attempts, and deletes no object.
#[derive(Debug, Clone, PartialEq)]
pub struct Write {
    /// The path of the object, or of its status.
    pub path: Arc<str>,
    /// How it is written.
    pub action: Action,
    /// The object, or the patch.
    pub body: Value,
}

/// How an object is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Create it, unless it exists.
    Create,
    /// Create it, or set our fields.
    Apply,
    /// Change fields, unless it is gone or has another `resourceVersion` than the patch.
    Patch,
    /// Replace it, unless it is gone or has another `resourceVersion` than the body.
    Replace,
    /// Delete it, if it meets the preconditions in the body.
    Delete,
}

impl Row for Write {
    type Key = Arc<str>;
    const TABLE: &'static str = "kubernetes-writes";
    const COLUMNS: &'static [&'static str] = &["PATH", "ACTION", "BODY"];

    fn key(&self) -> Arc<str> {
        Arc::clone(&self.path)
    }

    fn cells(&self) -> Vec<String> {
        vec![self.path.to_string(), format!("{:?}", self.action), self.body.to_string()]
    }
}
