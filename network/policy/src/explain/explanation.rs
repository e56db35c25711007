//! The verdict for a packet, with its reasons.

use model::RuleResource;

/// The verdict for a packet, with reasons and advice.
#[derive(Debug, Clone, PartialEq)]
pub struct Explanation {
    /// Whether the packet is allowed.
    pub allowed: bool,
    /// The reason for the verdict.
    pub reason: Reason,
    /// The rules that produce the deciding row; empty if no rule decides.
    pub decided_by: Vec<RuleResource>,
    /// Other rules that allow the packet, or would without the deny rules.
    pub also: Vec<RuleResource>,
    /// The rules that enable default deny.
    pub enforced_by: Vec<RuleResource>,
    /// The rules that Envoy applies, each with its policy. For a request that is allowed, those that it matches.
    pub proxy_rules: Vec<String>,
    /// Rules that nearly allow the packet, if it is denied.
    pub near: Vec<NearMiss>,
    /// Sentences that say what would change the verdict.
    pub advice: Vec<String>,
}

/// Why a packet is allowed or denied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// The agent runs with `--enable-policy=never`.
    Disabled,
    /// No rule for this direction selects the endpoint.
    NotEnforced,
    /// No rule allows the packet, but none enables default deny either.
    NoDefaultDeny,
    /// The node's host may reach its local pods (`--allow-localhost`).
    LocalHost,
    /// A rule allows it.
    Rule,
    /// A rule denies it.
    DenyRule,
    /// The connection goes through a proxy, and no rule allows the request.
    Request,
    /// A rule requires authentication, which cannot succeed.
    Authentication,
    /// The endpoint has no labels yet. It is closed until they are known.
    Init,
    /// No rule allows the packet, and the agent runs with `--enable-policy=always`.
    Always,
    /// No rule allows the packet, and a rule with default deny selects the endpoint.
    DefaultDeny,
}

/// A rule that nearly allows a packet.
#[derive(Debug, Clone, PartialEq)]
pub struct NearMiss {
    /// The rule.
    pub rule: RuleResource,
    /// Why it does not match, as part of a sentence.
    pub why: String,
}
