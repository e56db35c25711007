//! `/cluster/nodes`: the nodes of every cluster.

use serde::{Deserialize, Serialize};

use crate::Addressing;

/// A node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Node {
    /// `<cluster>/<name>`.
    pub name: String,
    /// Its primary addresses and pod CIDRs.
    pub primary_address: Addressing,
    /// The source of the information.
    pub source: String,
}
