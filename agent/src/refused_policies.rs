//! Finds the pods of this node that are unprotected because a policy was refused.
//!
//! It reads the tables of refused policies, of rules in force and of endpoints, and changes nothing: no part of a
//! refused policy is enforced. The alarms, `/policy/refused` and `/policy/explain` all get their statements from here.

mod alarms;
mod messages;

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{Direction, EndpointId, Labels, NumericIdentity, Rule};
use policy::EnablePolicy;
use policy::explain::{Party, is_restricted};
use statedb::Snapshot;
use tables::{Endpoint, PolicyRule, RefusedPolicy};

pub(crate) use alarms::{Inputs, run};
pub(crate) use messages::{full_name, names, place, sentence, title};

/// The effect of a refused policy on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Effect {
    /// This agent enforces no policy at all.
    NotEnforced,
    /// The policy's selector cannot be read: any pod may be unprotected.
    Unknown,
    /// It selects no pod of this node.
    Elsewhere,
    /// Policies in force restrict every pod that it selects here.
    Covered,
    /// No policy restricts these pods in a direction that the refused policy covers.
    Open(Open),
}

/// The names of pods that no policy restricts.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Open {
    /// Pods that accept all packets.
    pub(crate) ingress: Vec<String>,
    /// Pods that may send all packets.
    pub(crate) egress: Vec<String>,
}

/// The pods of this node and the rules in force, by which the effect of refused policies is judged.
pub(crate) struct Node<'a> {
    endpoints: Snapshot<Endpoint>,
    rules: Vec<Arc<Rule>>,
    options: &'a policy::Options,
    /// Answers so far. Several policies may select the same pods.
    restricted: BTreeMap<(EndpointId, Direction), bool>,
}

// === impl Effect ===

impl Effect {
    /// Returns whether the policy selects pods of this node, or may do so. They are not treated as its author wanted.
    pub(crate) fn is_felt(&self) -> bool {
        match self {
            Self::Unknown | Self::Covered | Self::Open(_) => true,
            Self::NotEnforced | Self::Elsewhere => false,
        }
    }
}

/// Returns whether a refused policy applies to a pod in a direction. If its selector cannot be read, it may apply to
/// every pod of its namespace.
pub(crate) fn is_meant_for(policy: &RefusedPolicy, labels: &Labels, direction: Direction) -> bool {
    let direction = match direction {
        Direction::Ingress => policy.ingress,
        Direction::Egress => policy.egress,
    };
    let namespace = &*policy.resource.namespace;
    direction
        && match &policy.subject {
            Some(subject) => subject.matches(labels),
            None => namespace.is_empty() || labels.namespace() == Some(namespace),
        }
}

// === impl Node ===

impl<'a> Node<'a> {
    pub(crate) fn new(
        endpoints: Snapshot<Endpoint>,
        rules: &Snapshot<PolicyRule>,
        options: &'a policy::Options,
    ) -> Self {
        let rules = rules.iter().map(|row| Arc::clone(&row.rule)).collect();
        Self { endpoints, rules, options, restricted: BTreeMap::new() }
    }

    /// Returns the effect of a refused policy on this node.
    pub(crate) fn effect(&mut self, policy: &RefusedPolicy) -> Effect {
        if self.options.enable == EnablePolicy::Never {
            return Effect::NotEnforced;
        }
        let Some(subject) = &policy.subject else { return Effect::Unknown };
        let endpoints = self.endpoints.clone();
        let selected = || endpoints.iter().filter(|row| !row.is_health() && subject.matches(&row.labels));
        if selected().next().is_none() {
            return Effect::Elsewhere;
        }
        let mut open = |direction| -> Vec<String> {
            let meant = selected().filter(|row| is_meant_for(policy, &row.labels, direction));
            meant.filter(|row| !self.is_restricted(row, direction)).map(|row| name(row)).collect()
        };
        let open = Open { ingress: open(Direction::Ingress), egress: open(Direction::Egress) };
        if open == Open::default() { Effect::Covered } else { Effect::Open(open) }
    }

    fn is_restricted(&mut self, row: &Endpoint, direction: Direction) -> bool {
        *self.restricted.entry((row.id, direction)).or_insert_with(|| {
            let identity = row.identity.unwrap_or(NumericIdentity::UNKNOWN);
            let subject = Party::new(identity, row.labels.clone());
            is_restricted(&subject, direction, &self.rules, self.options)
        })
    }
}

/// The name of an endpoint in messages.
pub(crate) fn name(row: &Endpoint) -> String {
    match &*row.pod_name {
        "" => format!("endpoint {}", row.id),
        pod => format!("{}/{pod}", row.namespace),
    }
}

#[cfg(test)]
pub(crate) mod tests;
