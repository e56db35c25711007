//! `/policy/explain`: explains why a connection is allowed or denied.

use serde::{Deserialize, Serialize};

/// The verdict on a connection between two parties.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct PolicyTrace {
    /// The source.
    pub source: TraceParty,
    /// The destination.
    pub destination: TraceParty,
    /// Destination port and protocol.
    pub port: String,
    /// Notes about the translation of the request, such as the backend of a service's address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
    /// The combined verdict.
    pub verdict: TraceVerdict,
    /// The verdict at the source.
    pub egress: TraceDirection,
    /// The verdict at the destination.
    pub ingress: TraceDirection,
}

/// One end of a connection.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct TraceParty {
    /// The name in the request, or that of its pod.
    pub name: String,
    /// The endpoint ID, if it is on this node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<u16>,
    /// The identity; 0 if no identity has these labels.
    pub identity: u32,
    /// Its labels.
    pub labels: Vec<String>,
}

/// A verdict.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TraceVerdict {
    /// Allowed.
    Allowed,
    /// Denied.
    Denied,
    /// Decided by another cluster, whose rules are unknown here.
    Elsewhere,
}

/// The verdict at one end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct TraceDirection {
    /// The verdict.
    pub verdict: TraceVerdict,
    /// The reason: a sentence.
    pub reason: String,
    /// The deciding rules: namespace, name, file and line.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub decided_by: Vec<String>,
    /// Other rules that also allow it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub also_allowed_by: Vec<String>,
    /// Rules that select the endpoint, so that other traffic is denied.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub enforced_by: Vec<String>,
    /// The rules for HTTP and TLS that Envoy applies; for a request that is allowed, those that it matches.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub proxy_rules: Vec<String>,
    /// Refused policies that would apply, with the reason.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub refused: Vec<String>,
    /// Parts of the endpoint's policies that cannot be enforced.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<String>,
    /// Rules that almost allow it, with the difference.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub near: Vec<String>,
    /// What would change the verdict.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub advice: Vec<String>,
    /// The verdict of the eBPF maps on this node, if the endpoint is local.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kernel: Option<TraceVerdict>,
}
