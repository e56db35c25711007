//! Tables `identity-requests` and `identity-grants`: the label sets that this node uses, and their identity numbers.
//!
//! `endpoint` writes requests. `identity-allocator` reads them and writes grants. Deleting a request releases this
//! node's reference to the identity.

use model::{Labels, NumericIdentity};
use statedb::Row;

/// A label set that an endpoint of this node has.
#[derive(Debug, Clone, PartialEq)]
pub struct IdentityRequest {
    /// The labels.
    pub labels: Labels,
}

/// The allocator's answer to a request.
#[derive(Debug, Clone, PartialEq)]
pub struct IdentityGrant {
    /// The requested labels.
    pub labels: Labels,
    /// The current answer.
    pub grant: Grant,
}

/// The allocator's answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Grant {
    /// The identity number. This node holds a reference to it.
    Identity(NumericIdentity),
    /// The last attempt failed for this reason. It will be repeated.
    Failed(String),
}

impl Row for IdentityRequest {
    type Key = Labels;
    const TABLE: &'static str = "identity-requests";
    const COLUMNS: &'static [&'static str] = &["Labels"];

    fn key(&self) -> Labels {
        self.labels.clone()
    }

    fn cells(&self) -> Vec<String> {
        vec![self.labels.to_string()]
    }
}

impl Row for IdentityGrant {
    type Key = Labels;
    const TABLE: &'static str = "identity-grants";
    const COLUMNS: &'static [&'static str] = &["Labels", "ID", "Error"];

    fn key(&self) -> Labels {
        self.labels.clone()
    }

    fn cells(&self) -> Vec<String> {
        let (id, error) = match &self.grant {
            Grant::Identity(id) => (id.to_string(), String::new()),
            Grant::Failed(error) => (String::new(), error.clone()),
        };
        vec![self.labels.to_string(), id, error]
    }
}
