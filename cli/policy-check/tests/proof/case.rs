//! What every evaluator is given, and what it answers.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;

use serde_json::Value;

/// The cluster and the node that judge. Every pod of this cluster runs on this node.
pub(crate) const CLUSTER: &str = "east";
pub(crate) const NODE: &str = "n1";
/// Marks a Pod or Node of another cluster.
pub(crate) const CLUSTER_ANNOTATION: &str = "causeway.io/cluster";

/// Endpoints that no object describes: address, identity, and the name of its reserved label.
pub(crate) const RESERVED: [(&str, u32, &str); 4] = [
    ("10.250.0.3", 3, "unmanaged"),
    ("10.250.0.4", 4, "health"),
    ("10.250.0.5", 5, "init"),
    ("10.250.0.8", 8, "ingress"),
];

pub(crate) const ICMP: u8 = 1;
pub(crate) const TCP: u8 = 6;
pub(crate) const UDP: u8 = 17;
pub(crate) const ICMPV6: u8 = 58;
pub(crate) const SCTP: u8 = 132;

/// Everything that a node knows, and the flows that it is asked about.
#[derive(Debug, Clone)]
pub(crate) struct Case {
    pub(crate) default_local_cluster: bool,
    /// The value of `--enable-policy`.
    pub(crate) enable_policy: &'static str,
    pub(crate) allow_localhost: bool,
    /// Kubernetes objects.
    pub(crate) objects: Vec<Value>,
    /// The positions of the objects that were made to be refused.
    pub(crate) invalid: BTreeSet<usize>,
    /// What pods have resolved.
    pub(crate) names: BTreeMap<&'static str, Vec<IpAddr>>,
    pub(crate) flows: Vec<Flow>,
}

/// The first packet of a connection. At least one end is this node or one of its pods.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Flow {
    pub(crate) from: IpAddr,
    pub(crate) to: IpAddr,
    pub(crate) protocol: u8,
    /// Or the ICMP type.
    pub(crate) port: u16,
}

/// What the policy of one end of a flow says.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Verdict {
    /// That end is not on this node.
    Elsewhere,
    Allowed,
    /// Redirected to the DNS proxy.
    Dns,
    /// No rule allows it.
    Closed,
    /// A rule denies it.
    Denied,
}

/// The verdicts of the source's egress and the destination's ingress.
pub(crate) type Sides = [Verdict; 2];

impl Case {
    pub(crate) fn of_kind<'a>(&'a self, kind: &'a str) -> impl Iterator<Item = &'a Value> {
        self.objects.iter().filter(move |object| object["kind"] == kind)
    }

    /// Whether the JSON of some object has this text.
    pub(crate) fn mentions(&self, text: &str) -> bool {
        self.objects.iter().any(|object| object.to_string().contains(text))
    }
}

impl Verdict {
    pub(crate) fn passes(self) -> bool {
        !matches!(self, Self::Closed | Self::Denied)
    }
}

impl fmt::Display for Flow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} -> {}, protocol {}, port or type {}", self.from, self.to, self.protocol, self.port)
    }
}

/// The elements of a list; none if it is absent.
pub(crate) fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// A string; empty if it is absent.
pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The entries of a map of strings; none if it is absent.
pub(crate) fn entries(value: &Value) -> impl Iterator<Item = (&str, &str)> {
    value.as_object().into_iter().flatten().map(|(key, value)| (key.as_str(), text(value)))
}

pub(crate) fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

/// The addresses of a Pod or Node.
pub(crate) fn addresses(object: &Value) -> Vec<IpAddr> {
    let of_pod = list(&object["status"]["podIPs"]).iter().map(|entry| &entry["ip"]);
    let of_node = list(&object["status"]["addresses"]).iter().map(|entry| &entry["address"]);
    of_pod.chain(of_node).map(|address| ip(text(address))).collect()
}

/// The cluster of a Pod or Node.
pub(crate) fn cluster_of(object: &Value) -> &str {
    object["metadata"]["annotations"][CLUSTER_ANNOTATION].as_str().unwrap_or(CLUSTER)
}
