//! `/cluster/nodes`: the nodes of every cluster.

use serde::{Deserialize, Serialize};

use crate::Addressing;

/// The name of the alarm that says which nodes of the cluster run an older release.
pub const NODES_BEHIND: &str = "nodes/behind";
/// The name of the alarm that says which options `causeway prepare-downgrade` has turned off on the host.
pub const PREPARED_FOR_DOWNGRADE: &str = "prepared-for-downgrade";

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
    /// The release of its agent. Cilium's nodes have none, nor those of 0.3.0 and before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<String>,
    /// The release whose defaults it has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub defaults_of: Option<String>,
    /// What other nodes may rely on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub abilities: Vec<String>,
}
