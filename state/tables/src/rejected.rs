//! Table `rejected`: keys of a store that violate a rule and are ignored.
//!
//! Written by `reflector` and `clustermesh`; read by the API and the metrics.

use std::sync::Arc;

use model::ClusterName;
use statedb::{Index, Row};

/// An ignored key, and the reason.
#[derive(Debug, Clone, PartialEq)]
pub struct Rejected {
    /// The cluster whose store holds it.
    pub cluster: ClusterName,
    /// The whole key.
    pub key: Arc<str>,
    /// The violated rule, and where in the value.
    pub error: Arc<str>,
}

const CLUSTER: Index<Rejected> = Index { name: "cluster", keys: |row, add| add(row.cluster.as_str().into()) };

impl Row for Rejected {
    type Key = (ClusterName, Arc<str>);
    const TABLE: &'static str = "rejected";
    const COLUMNS: &'static [&'static str] = &["CLUSTER", "KEY", "ERROR"];
    const COUNTED: &'static [Index<Self>] = &[CLUSTER];
    const INDEXES: &'static [Index<Self>] = &[CLUSTER];

    fn key(&self) -> Self::Key {
        (self.cluster.clone(), Arc::clone(&self.key))
    }

    fn cells(&self) -> Vec<String> {
        vec![self.cluster.to_string(), self.key.to_string(), self.error.to_string()]
    }
}
