//! Options for the enforcement of policy.

use std::str::FromStr;
use std::sync::Arc;

use model::{Aggregates, NumericIdentity};

/// `--enable-policy`: when policy is enforced for one direction of an endpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum EnablePolicy {
    /// When a rule with default deny selects the endpoint.
    #[default]
    Default,
    /// Always.
    Always,
    /// Never.
    Never,
}

/// What a port allows whose rules need Envoy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HttpRules {
    /// Nothing, because the node has no Envoy.
    Closed,
    /// What Envoy allows.
    Proxied,
}

/// Options for computing policy on this node.
#[derive(Debug, Clone)]
pub struct Options {
    /// When policy is enforced.
    pub enable: EnablePolicy,
    /// The name of our own cluster.
    pub cluster: Arc<str>,
    /// Its identities, which entity `cluster` stands for.
    pub aggregates: Aggregates,
    /// What HTTP rules allow.
    pub http: HttpRules,
    /// Whether the local host may always reach local endpoints, like Cilium's `--allow-localhost=auto` with Kubernetes.
    pub allow_localhost: bool,
    /// How large the policy of one identity may be.
    pub limits: Limits,
}

/// The size of one identity's policy beyond which its endpoints are locked down. The node itself has no limits: cut off, it
/// could not read the corrected policy.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// `--bpf-policy-map-max`.
    pub rows: u32,
    /// Blocks of ports and DNS names, summed over the different combinations of rules that its peers have.
    pub steps: usize,
    /// Comparisons of one of its selectors with an identity.
    pub comparisons: usize,
}

// === impl Limits ===

impl Limits {
    /// A policy of any size.
    pub const NONE: Self = Self { rows: u32::MAX, steps: usize::MAX, comparisons: usize::MAX };
}

impl Default for Limits {
    /// Any number of rows. The steps would fill the largest map 64 times, and the comparisons are those of 128 selectors
    /// with every identity of a cluster. Other pods wait meanwhile, so neither may be much more.
    fn default() -> Self {
        Self { steps: 64 << 16, comparisons: 128 << 16, ..Self::NONE }
    }
}

// === impl Options ===

impl Options {
    /// The defaults of an agent without Envoy.
    pub fn new(cluster: &str, aggregates: Aggregates) -> Self {
        let (enable, http) = (EnablePolicy::Default, HttpRules::Closed);
        Self { enable, cluster: cluster.into(), aggregates, http, allow_localhost: true, limits: Limits::default() }
    }

    pub(crate) fn limits_of(&self, subject: NumericIdentity) -> Limits {
        if subject == NumericIdentity::HOST { Limits::NONE } else { self.limits }
    }

    /// Whether policy is enforced even if no rule selects the endpoint. This never applies to the node's health
    /// endpoint: if it did not respond, all other nodes would consider the tunnel broken.
    pub(crate) fn enforces_always(&self, subject: NumericIdentity) -> bool {
        self.enable == EnablePolicy::Always && subject != NumericIdentity::HEALTH
    }
}

// === impl EnablePolicy ===

impl FromStr for EnablePolicy {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.to_lowercase().as_str() {
            "default" => Ok(Self::Default),
            "always" => Ok(Self::Always),
            "never" => Ok(Self::Never),
            _ => Err(format!("--enable-policy {text:?} is none of default, always, never")),
        }
    }
}
