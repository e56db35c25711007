//! Table `policy-rules`: the rules of all policy objects in force.
//!
//! Written by `k8s`. Read by `policy`, `identity-allocator` (for CIDRs) and the API.

use std::sync::Arc;

use model::{PolicyKind, Rule};
use statedb::Row;

/// One rule of a policy object. All rules of an object are replaced together.
#[derive(Debug, Clone, PartialEq)]
pub struct PolicyRule {
    /// The rule, with a reference to its object.
    pub rule: Arc<Rule>,
    /// Its position in the object.
    pub index: usize,
}

/// Namespace, name and kind of a rule's object, and its position there.
pub type RuleKey = (Arc<str>, Arc<str>, PolicyKind, usize);

impl Row for PolicyRule {
    type Key = RuleKey;
    const TABLE: &'static str = "policy-rules";
    const COLUMNS: &'static [&'static str] = &["POLICY", "RULE", "SUBJECT", "INGRESS", "EGRESS"];

    fn key(&self) -> Self::Key {
        let resource = &self.rule.resource;
        (Arc::clone(&resource.namespace), Arc::clone(&resource.name), resource.kind, self.index)
    }

    fn cells(&self) -> Vec<String> {
        vec![
            self.rule.resource.to_string(),
            self.index.to_string(),
            self.rule.subject.to_string(),
            self.rule.ingress.len().to_string(),
            self.rule.egress.len().to_string(),
        ]
    }
}
