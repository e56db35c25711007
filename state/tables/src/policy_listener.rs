//! Table `policy-listeners`: the listeners to which rows of `policy-map` send connections.
//!
//! Written by `policy`; read by `envoy` and the API.

use std::sync::Arc;

use model::{Direction, HttpRequest, NumericIdentity, PortPrefix, ProxyRules};
use statedb::Row;

/// A listener for peers that may send the same.
#[derive(Debug, Clone, PartialEq)]
pub struct PolicyListener {
    /// Where it listens.
    pub port: u16,
    /// The identity of the endpoints that it protects.
    pub set: NumericIdentity,
    /// Theirs, if they have one.
    pub namespace: Option<Arc<str>>,
    /// Whether they are its clients or its servers.
    pub direction: Direction,
    /// The servers' ports.
    pub ports: PortPrefix,
    /// What passes.
    pub policy: Arc<ProxyPolicy>,
}

/// All rules for one peer and port. What any of them allows passes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct ProxyPolicy {
    /// Whether a rule without layer 7 allows the port, too. Envoy then only reports and changes requests.
    pub is_open: bool,
    /// Sorted, each once.
    pub rules: Vec<Arc<ProxyRules>>,
}

impl ProxyPolicy {
    /// Whether Envoy lets a request pass.
    pub fn allows(&self, request: &HttpRequest) -> bool {
        self.is_open || self.rules.iter().any(|rules| rules.allows(request))
    }
}

impl Row for PolicyListener {
    type Key = u16;
    const TABLE: &'static str = "policy-listeners";
    const COLUMNS: &'static [&'static str] = &["PORT", "SET", "DIRECTION", "PORT/PROTO", "ALLOWS"];

    fn key(&self) -> u16 {
        self.port
    }

    fn cells(&self) -> Vec<String> {
        let rules: Vec<_> = self.policy.rules.iter().map(ToString::to_string).collect();
        let allows = if self.policy.is_open { "anything".to_owned() } else { rules.join(" | ") };
        vec![self.port.to_string(), self.set.to_string(), self.direction.to_string(), self.ports.to_string(), allows]
    }
}
