//! What a run needs of the place where it happens.

mod hosts;
mod kubernetes;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use anyhow::Result;
use serde_json::Value;

pub(crate) use self::hosts::Hosts;
pub(crate) use self::kubernetes::Kubernetes;
use crate::connection::Connection;
use crate::layout::{Layout, Node, NodeId};

pub(crate) type Helpers = BTreeMap<NodeId, Connection>;
/// The addresses of pods and Services, by `KIND/NAME`.
pub(crate) type Addresses = BTreeMap<String, Vec<IpAddr>>;

/// Where an object belongs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Place {
    Node(NodeId),
    FirstCluster,
    AllClusters,
}

pub(crate) trait Site {
    /// Finds the nodes. It changes nothing.
    async fn survey(&mut self) -> Result<Vec<Node>>;

    /// Removes what another run has left and the helpers cannot remove. Returns what that was, and the nodes that it had.
    async fn clear(&self, layout: &Layout) -> Result<(Vec<String>, BTreeSet<NodeId>)>;

    async fn start_helpers(&self, layout: &Layout, run: &str, nodes: &BTreeSet<NodeId>) -> Result<Helpers>;

    /// Creates or changes objects, and waits until the pods run.
    async fn apply(
        &self,
        layout: &Layout,
        run: &str,
        helpers: &Helpers,
        objects: &[(Place, Value)],
    ) -> Result<Addresses>;

    /// Removes what this run has made, after its helpers have ended.
    async fn remove(&self) -> Result<()>;
}

impl Place {
    fn includes(self, layout: &Layout, node: NodeId) -> bool {
        match self {
            Self::Node(only) => only == node,
            Self::FirstCluster => layout.nodes[node].cluster == layout.clusters[0],
            Self::AllClusters => true,
        }
    }
}

fn key(object: &Value) -> String {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    format!("{}/{}", text(&object["kind"]), text(&object["metadata"]["name"]))
}
