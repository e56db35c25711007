//! `/cluster/examination`: what each node of this cluster finds wrong when it examines itself.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

/// The answers of a cluster's nodes, by name. A node that did not answer in time has `None`.
pub type Examinations = BTreeMap<String, Option<Examination>>;

/// What one node found.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Examination {
    /// The node's cluster.
    pub cluster: String,
    /// The node's name.
    pub node: String,
    /// The remote clusters that it is configured to read.
    pub remotes: Vec<String>,
    /// Number of other nodes that it probed.
    pub probed: usize,
    /// Its findings, errors first. The list is limited.
    pub findings: Vec<Finding>,
    /// Its directory of manifests, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub manifests: Option<ManifestHashes>,
}

/// The objects of a directory that should be the same on all hosts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ManifestHashes {
    /// A hash of them all.
    pub all: String,
    /// The hash of each by its name; `None` if there are too many.
    pub each: Option<BTreeMap<String, String>>,
}

/// Something that is wrong, and how to fix it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Finding {
    /// How bad it is.
    pub severity: Severity,
    /// Where it fails.
    pub layer: Layer,
    /// The cluster at the other end; the node's own if there is no other.
    pub to: String,
    /// What was seen.
    pub message: String,
    /// A command that fixes it.
    pub fix: String,
}

/// How bad a finding is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Something does not work.
    Error,
    /// It works, but may stop working.
    Warning,
}

/// Where something fails. A layer can be the cause of failures in later ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Layer {
    /// The node's agent does not answer.
    Agent,
    /// The client file of a store is missing or invalid.
    ClientFile,
    /// The store's name is not resolved.
    Name,
    /// No TCP connection to the store.
    Tcp,
    /// The handshake fails, or a certificate is invalid.
    Tls,
    /// The store does not answer requests.
    Store,
    /// The store refuses the user.
    User,
    /// The cluster's configuration is missing, or does not fit.
    Configuration,
    /// The cluster's data is not complete.
    Canaries,
    /// The cluster's data is old.
    Staleness,
    /// Hosts have different manifests.
    Manifests,
    /// Address ranges overlap.
    Ranges,
    /// The reverse path filter drops packets.
    RpFilter,
    /// A firewall rule drops the tunnel's packets.
    Firewall,
    /// Another node does not answer at its own address.
    Node,
    /// Packets do not pass the tunnel, or the routes of native routing.
    Tunnel,
    /// Packets from a pod do not reach a pod of another node.
    Pod,
    /// Large packets are lost.
    Mtu,
}

impl fmt::Display for Layer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}
