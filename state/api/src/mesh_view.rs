//! `/cluster/mesh`: how each node of this cluster sees the remote clusters.

use serde::{Deserialize, Serialize};

/// Data of a remote cluster is late after so many seconds without news. A healthy cluster sends a heartbeat every 60.
pub const LATE_SECS: u64 = 90;

/// The views of a cluster's nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct MeshViews {
    /// The nodes, by name.
    pub nodes: Vec<NodeView>,
    /// Why the views of the other nodes cannot be read. Then only this node is listed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nodes_error: Option<String>,
}

/// A node, and the view that it published last.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeView {
    /// Its name, without the cluster.
    pub name: String,
    /// Whether its agent can keep the view current.
    pub agent: AgentState,
    /// Absent if it has published none that can be read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub view: Option<MeshView>,
}

/// What the probes of the asked node say about the agent of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AgentState {
    /// It answers.
    Running,
    /// The node answers, and its agent does not.
    Stopped,
    /// The node does not answer.
    Unreachable,
    /// It was not probed.
    Unknown,
}

/// What one node publishes in the store. It has no field that changes while the node's connections do not.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MeshView {
    /// Its remote clusters, those with a problem first. The list is limited.
    pub clusters: Vec<ClusterView>,
    /// Number of remote clusters, listed or not.
    pub configured: usize,
    /// Number of them that are connected and complete.
    pub ready: usize,
}

/// A node's connection to one remote cluster. Times are Unix timestamps in seconds, by that node's clock.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct ClusterView {
    /// The remote cluster.
    pub name: String,
    /// Whether there is a working connection.
    pub connected: bool,
    /// Whether its configuration and all its resources have been read.
    pub complete: bool,
    /// When `connected` or `complete` changed last.
    pub since: u64,
    /// When it was last heard from; absent unless that is more than [`LATE_SECS`] ago.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_heard: Option<u64>,
    /// Why it is not ready; empty if it is.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub problem: String,
}

// === impl ClusterView ===

impl ClusterView {
    /// Whether it is connected and complete.
    pub fn is_ready(&self) -> bool {
        self.connected && self.complete
    }

    /// Whether it is ready and not late.
    pub fn is_well(&self) -> bool {
        self.is_ready() && self.last_heard.is_none()
    }
}
