//! Table `refused-policies`: invalid policy objects, and the pods that they select.
//!
//! Written by `k8s`. Read by the API, and by the agent, which raises alarms: pods whose policy is refused may be
//! unprotected.

use std::sync::Arc;

use model::{RuleResource, Selector};
use statedb::Row;

/// A policy object that is invalid or not supported.
#[derive(Debug, Clone, PartialEq)]
pub struct RefusedPolicy {
    /// Its kind, such as `NetworkPolicy`.
    pub kind: Arc<str>,
    /// The object's name, and where it is defined.
    pub resource: RuleResource,
    /// Why it is refused, including the path of the field.
    pub reason: Arc<str>,
    /// The reason without details of this object, so that it is equal for all objects with the same mistake.
    pub cause: Arc<str>,
    /// The pods that it selects; `None` if the selector cannot be read.
    pub subject: Option<Selector>,
    /// Whether it would restrict ingress.
    pub ingress: bool,
    /// Whether it would restrict egress.
    pub egress: bool,
    /// Whether its last valid version is still enforced.
    pub is_held: bool,
}

impl Row for RefusedPolicy {
    /// Kind, namespace, name.
    type Key = (Arc<str>, Arc<str>, Arc<str>);
    const TABLE: &'static str = "refused-policies";
    const COLUMNS: &'static [&'static str] = &["KIND", "POLICY", "HELD", "REASON"];

    fn key(&self) -> Self::Key {
        (Arc::clone(&self.kind), Arc::clone(&self.resource.namespace), Arc::clone(&self.resource.name))
    }

    fn cells(&self) -> Vec<String> {
        vec![self.kind.to_string(), self.resource.to_string(), self.is_held.to_string(), self.reason.to_string()]
    }
}
