//! `/cluster/paths`: probes of the data path, sent when they are asked for.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

/// The data path, as one node sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct DataPaths {
    /// The paths to other nodes: to all in a small mesh, else to a sample of each cluster.
    pub peers: Vec<PeerPath>,
    /// Ranges and addresses that are claimed twice. The list is limited.
    pub overlaps: Vec<Overlap>,
}

/// The path to one node. A probe that could not be sent is `None`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct PeerPath {
    /// Its cluster.
    pub cluster: String,
    /// Its name.
    pub node: String,
    /// Its own address.
    pub ip: IpAddr,
    /// Whether it answers at that address.
    pub host: bool,
    /// Whether its agent refused the connection, so that its health endpoint does not exist.
    pub is_agent_stopped: bool,
    /// Whether its health endpoint answers this node.
    pub overlay: Option<bool>,
    /// Whether a packet for the tunnel's port arrived from it during the probes.
    pub is_tunnel_heard: bool,
    /// Whether its health endpoint answers ours.
    pub pod: Option<bool>,
    /// Whether our health endpoint gets an answer over TCP at its own address.
    pub pod_to_host: Option<bool>,
    /// Whether its health endpoint answers over TCP when this node sends with its own address.
    pub host_to_pod: Option<bool>,
    /// The size in bytes of the largest packet that passes between the two, if the pods' MTU is larger.
    pub mtu_limit: Option<u32>,
    /// How its tunnel or its encryption differs from ours.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub conflict: Option<Conflict>,
}

/// An option that two nodes must share, and do not.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Conflict {
    /// What this node uses.
    pub ours: String,
    /// What the other one uses.
    pub theirs: String,
    /// How to fix it.
    pub advice: String,
}

/// Addresses that two nodes claim.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overlap {
    /// The cluster of the other node.
    pub cluster: String,
    /// What overlaps with what.
    pub message: String,
}
