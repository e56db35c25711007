//! The nodes of the clusters, and where the pods and paths of a run are.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use chaos::{Path, PathKind};

use crate::fault::Component;

/// The pod whose labels change in each scenario. No path ends there.
pub(crate) const CHANGING: &str = "changing";
const FIRST_PORT: u16 = 9400;

/// The place of a node in [`Layout::nodes`].
pub(crate) type NodeId = usize;

#[derive(Debug, Clone)]
pub(crate) struct Node {
    pub(crate) cluster: String,
    pub(crate) name: String,
    pub(crate) components: BTreeSet<Component>,
    /// It may get pods.
    pub(crate) is_usable: bool,
}

#[derive(Debug)]
pub(crate) struct Layout {
    /// Those of the first cluster come first.
    pub(crate) nodes: Vec<Node>,
    /// The one to break, and perhaps one that is connected with it.
    pub(crate) clusters: Vec<String>,
    pub(crate) pods: Vec<(&'static str, NodeId)>,
}

/// What is sent on a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) enum Load {
    Datagrams,
    /// One connection that stays open.
    Stream,
    Requests,
}

impl Layout {
    pub(crate) fn new(nodes: Vec<Node>) -> Result<Self> {
        let mut clusters: Vec<String> = Vec::new();
        for node in &nodes {
            clusters.extend((!clusters.contains(&node.cluster)).then(|| node.cluster.clone()));
        }
        ensure!((1..=2).contains(&clusters.len()), "a run has one cluster or two, not these: {}", clusters.join(", "));
        let mut pods = Vec::new();
        for (place, cluster) in clusters.iter().enumerate() {
            let usable = (0..nodes.len()).filter(|id| nodes[*id].cluster == *cluster && nodes[*id].is_usable);
            let names: &[&[&'static str]] = match place {
                0 => &[&["client-1", "intruder-1", "server-1", CHANGING], &["client-2", "server-2"]],
                _ => &[&["client-3", "intruder-3", "server-3"]],
            };
            let before = pods.len();
            pods.extend(names.iter().zip(usable).flat_map(|(names, node)| names.iter().map(move |name| (*name, node))));
            ensure!(pods.len() > before, "cluster {cluster} has no schedulable node with an agent that is ready");
        }
        Ok(Self { nodes, clusters, pods })
    }

    pub(crate) fn node_of(&self, pod: &str) -> Option<NodeId> {
        self.pods.iter().find(|(name, _)| *name == pod).map(|(_, node)| *node)
    }

    pub(crate) fn has_pods(&self, node: NodeId) -> bool {
        self.pods.iter().any(|(_, of)| *of == node)
    }

    /// The nodes with pods of the run, and those with more of Causeway than an agent.
    pub(crate) fn taking_part(&self) -> BTreeSet<NodeId> {
        let has_more = |node: &Node| node.components.iter().any(|component| *component != Component::Agent);
        (0..self.nodes.len()).filter(|id| self.has_pods(*id) || has_more(&self.nodes[*id])).collect()
    }

    pub(crate) fn names(&self, nodes: impl IntoIterator<Item = NodeId>) -> String {
        nodes.into_iter().map(|id| self.nodes[id].name.as_str()).collect::<Vec<_>>().join(", ")
    }

    /// The server behind the Service and behind the HTTP rule.
    pub(crate) fn backend(&self) -> &'static str {
        if self.node_of("server-2").is_some() { "server-2" } else { "server-1" }
    }

    /// The paths of both families, each with a port of its own.
    pub(crate) fn paths(&self, has_envoy: bool) -> Vec<(Path, Load)> {
        use PathKind::{CrossCluster, CrossNode, HttpRule, SameNode, Service};
        let pairs = [
            ("client-1", "server-1", SameNode, true),
            ("client-1", "server-2", CrossNode, true),
            ("client-2", "server-1", CrossNode, true),
            ("client-1", self.backend(), Service, true),
            ("client-1", "server-3", CrossCluster, true),
            ("client-3", "server-1", CrossCluster, true),
            ("client-1", self.backend(), HttpRule, true),
            ("intruder-1", "server-1", SameNode, false),
            ("intruder-1", "server-2", CrossNode, false),
            ("intruder-1", self.backend(), Service, false),
            ("intruder-1", "server-3", CrossCluster, false),
            ("intruder-3", "server-1", CrossCluster, false),
            ("client-1", self.backend(), HttpRule, false),
        ];
        let mut paths = Vec::new();
        for (from, to, kind, allowed) in pairs {
            let loads: &[Load] = match kind {
                _ if self.node_of(from).is_none() || self.node_of(to).is_none() => &[],
                HttpRule if has_envoy => &[Load::Requests],
                HttpRule => &[],
                _ if allowed => &[Load::Datagrams, Load::Stream],
                _ => &[Load::Datagrams],
            };
            for (load, ipv6) in loads.iter().flat_map(|load| [(*load, false), (*load, true)]) {
                paths.push((Path { from, to, ipv6, kind, allowed, port: FIRST_PORT + paths.len() as u16 }, load));
            }
        }
        paths
    }
}
