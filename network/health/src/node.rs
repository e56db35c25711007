//! The types of a probe: a node's name, the addresses to probe, and the answers.

use std::net::IpAddr;

use model::{ClusterName, NodeName};
use tables::Answer;

/// A node's cluster and name.
pub type NodeKey = (ClusterName, NodeName);

/// The addresses at which a node is probed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Target {
    /// The node's own address.
    pub host: IpAddr,
    /// The address of the node's health endpoint, reached through the tunnel.
    pub endpoint: Option<IpAddr>,
}

/// The result of a probe.
#[derive(Debug, Clone, PartialEq)]
pub struct ProbeResult {
    /// Answers from the node's own address.
    pub host: Exchange,
    /// Answers from its health endpoint.
    pub endpoint: Option<Exchange>,
}

/// The answers of one address.
#[derive(Debug, Clone, PartialEq)]
pub struct Exchange {
    /// Answer to the ping.
    pub icmp: Answer,
    /// Answer to `GET /hello`.
    pub http: Answer,
}
