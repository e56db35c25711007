//! Finds the policies that are in force only in part, and the pods of this node that their missing parts concern.
//!
//! The alarms, `/policy` and `/policy/explain` all get their statements from here.

use std::collections::{BTreeMap, BTreeSet};

use model::{Direction, Labels, Rule, RuleResource};
use statedb::Snapshot;
use tables::{Alarm, Endpoint, PolicyRule};

use crate::refused_policies::{name, names};

/// An alarm names at most this many parts of a policy. `causeway policy get` lists all.
const NAMED: usize = 3;

/// The pods of this node that the missing parts of a rule concern. `host` are the labels of a node with a firewall.
pub(crate) fn pods(rule: &Rule, endpoints: &Snapshot<Endpoint>, host: Option<&Labels>) -> Vec<String> {
    if rule.missing.is_empty() {
        return Vec::new();
    }
    let pods =
        endpoints.iter().filter(|row| !row.is_health() && rule.subject.matches(&row.labels)).map(|row| name(row));
    pods.chain(host.filter(|labels| rule.subject.matches(labels)).map(|_| "the node itself".to_owned())).collect()
}

/// The missing parts of the rules for a subject in one direction, each with its policy.
pub(crate) fn lines(rules: &Snapshot<PolicyRule>, subject: &Labels, direction: Direction) -> Vec<String> {
    let rules =
        rules.iter().map(|row| &row.rule).filter(|rule| !rule.missing.is_empty() && rule.subject.matches(subject));
    let missing = rules.flat_map(|rule| rule.missing.iter().map(move |missing| (&rule.resource, missing)));
    missing
        .filter(|(_, missing)| missing.direction == direction)
        .map(|(policy, missing)| format!("{policy}: {missing}"))
        .collect()
}

/// An alarm for each such policy. It degrades this agent if the policy selects one of its pods.
pub(crate) fn alarms(
    rules: &Snapshot<PolicyRule>,
    endpoints: &Snapshot<Endpoint>,
    host: Option<&Labels>,
) -> Vec<Alarm> {
    let mut policies: BTreeMap<&RuleResource, Vec<&Rule>> = BTreeMap::new();
    for row in rules.iter().filter(|row| !row.rule.missing.is_empty()) {
        policies.entry(&row.rule.resource).or_default().push(&row.rule);
    }
    let alarm = |(policy, rules): (&RuleResource, Vec<&Rule>)| {
        let missing: Vec<_> = rules.iter().flat_map(|rule| &rule.missing).collect();
        let mut parts: Vec<String> = missing.iter().take(NAMED).map(ToString::to_string).collect();
        parts.extend((missing.len() > NAMED).then(|| format!("and {} more", missing.len() - NAMED)));
        let pods: BTreeSet<String> = rules.iter().flat_map(|rule| pods(rule, endpoints, host)).collect();
        let (new, concerned): (fn(_, _) -> _, _) = match pods.is_empty() {
            true => (Alarm::notice, "it selects no pod of this node".to_owned()),
            false => (Alarm::new, format!("on this node it concerns {}", names(&Vec::from_iter(pods)))),
        };
        let (kind, parts) = (policy.kind.name(), parts.join("; "));
        let name = format!("policy/{}", RuleResource { file: None, ..policy.clone() });
        let alarm: Alarm = new(name, format!("{kind} {policy} is in force in part: {parts}; {concerned}"));
        alarm.with_cause(missing.first().map_or("", |missing| missing.what))
    };
    policies.into_iter().map(alarm).collect()
}
