//! `/policy`: the rules in force, and the selectors that they use. `/policy/refused`: the refused policies.
//!
//! Refused policies have a separate path, because clients take all entries of the list of rules for rules in force.

use serde::{Deserialize, Serialize};

/// A rule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyEntry {
    /// Namespace and name of its object.
    pub policy: String,
    /// The kind of its object; empty if the agent is of an earlier version.
    #[serde(default)]
    pub kind: String,
    /// The file and line it was read from.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub place: Option<String>,
    /// The selector of the protected endpoints.
    pub subject: String,
    /// Allowed and denied incoming traffic, one line each.
    pub ingress: Vec<String>,
    /// The same for outgoing traffic.
    pub egress: Vec<String>,
    /// The parts that cannot be enforced, each with what happens instead.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<String>,
    /// The pods of this node that these parts concern.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub concerns: Vec<String>,
}

/// A refused policy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct RefusedPolicy {
    /// Its kind, such as `NetworkPolicy`.
    pub kind: String,
    /// Namespace and name of its object; a clusterwide one has no namespace.
    pub policy: String,
    /// The file and line it was read from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub place: Option<String>,
    /// The selector of the endpoints that it would protect, if it can be parsed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    /// Why it is refused.
    pub reason: String,
    /// Whether its last valid version stays in force.
    pub is_held: bool,
    /// The effect on this node until it is corrected: a sentence.
    pub meanwhile: String,
    /// Pods of this node that accept all traffic without it.
    pub open_ingress: Vec<String>,
    /// Pods of this node that can send all traffic without it.
    pub open_egress: Vec<String>,
}

/// A selector in use.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Selector {
    /// The selector.
    pub selector: String,
    /// Number of rules that use it.
    pub users: usize,
    /// The selected identities.
    pub identities: Vec<u32>,
}
