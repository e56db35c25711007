//! Table `node-health`: whether each node responds to our probes, at its own address and through the overlay.
//!
//! Written by `health`; read by the API and the metrics.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use model::{ClusterName, NodeName};
use statedb::Row;

/// The results of probing a node.
#[derive(Debug, Clone, PartialEq)]
pub struct NodeHealth {
    /// Its cluster.
    pub cluster: ClusterName,
    /// Its name.
    pub name: NodeName,
    /// The path to its own address.
    pub host: PathHealth,
    /// The path through the overlay to its health endpoint; `None` if it publishes none.
    pub endpoint: Option<PathHealth>,
    /// When it was last probed; `None` if never.
    pub probed: Option<SystemTime>,
}

/// The probe results for one address.
#[derive(Debug, Clone, PartialEq)]
pub struct PathHealth {
    /// The address.
    pub ip: IpAddr,
    /// Whether the address is reachable. A single lost probe does not change this.
    pub reach: Reach,
    /// The last result of an ICMP ping.
    pub icmp: Option<Answer>,
    /// The last result of an HTTP request to the agent.
    pub http: Option<Answer>,
}

/// Whether an address can be reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reach {
    /// There are not enough results yet.
    Unknown,
    /// It responds.
    Reachable,
    /// Several probes in a row got no response.
    Unreachable,
}

/// The result of one probe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// The expected response, with its latency.
    Good(Duration),
    /// The connection was refused: the address is reachable, but nobody listens there.
    Refused,
    /// No usable response, for this reason.
    Failed(Arc<str>),
}

// === impl NodeHealth ===

impl NodeHealth {
    /// Whether every path to the node works.
    pub fn is_reachable(&self) -> bool {
        let works = |path: &PathHealth| path.reach == Reach::Reachable;
        works(&self.host) && self.endpoint.as_ref().is_none_or(works)
    }
}

impl Row for NodeHealth {
    type Key = (ClusterName, NodeName);
    const TABLE: &'static str = "node-health";
    const COLUMNS: &'static [&'static str] = &["NAME", "IP", "NODE", "ENDPOINT IP", "ENDPOINT"];

    fn key(&self) -> Self::Key {
        (self.cluster.clone(), self.name.clone())
    }

    fn cells(&self) -> Vec<String> {
        let endpoint = self.endpoint.as_ref();
        vec![
            format!("{}/{}", self.cluster, self.name),
            self.host.ip.to_string(),
            self.host.reach.to_string(),
            crate::cell(endpoint.map(|path| path.ip)),
            crate::cell(endpoint.map(|path| path.reach)),
        ]
    }
}

// === impl PathHealth ===

impl PathHealth {
    /// An address that has not been probed yet.
    pub fn new(ip: IpAddr) -> Self {
        Self { ip, reach: Reach::Unknown, icmp: None, http: None }
    }
}

// === impl Reach ===

impl Reach {
    /// The state's name in Cilium.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Reachable => "reachable",
            Self::Unreachable => "unreachable",
        }
    }
}

impl fmt::Display for Reach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}
