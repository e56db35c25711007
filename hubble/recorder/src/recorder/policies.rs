//! Finds the policies behind a verdict. For a default deny these are the ones that have closed the direction.

use std::sync::Arc;

use hashbrown::HashMap;
use hubble_flows::{Endpoint, pb};
use model::{
    Aggregates, Direction, DnsStep, DropReason, EventKind, NumericIdentity, PortProto, Protocol, RuleResource, Verdict,
};
use statedb::Snapshot;
use tables::{PolicyLookup, PolicyMapRow, PolicyRule, PolicyVerdict};

use crate::Tables;
use crate::record::{Decision, Event};

/// A port scan makes a new question of each packet.
const MAX_CACHED: usize = 16_384;
/// Policies that one flow names.
const MAX_NAMED: usize = 32;

pub(super) struct Policies {
    tables: Tables,
    aggregates: Aggregates,
    rows: Snapshot<PolicyMapRow>,
    rules: Snapshot<PolicyRule>,
    /// The policies by the text with which rows name them; filled when it is first needed.
    by_text: HashMap<String, RuleResource>,
    decided: HashMap<Question, Option<Arc<Decision>>>,
    closed: HashMap<(NumericIdentity, Direction), Arc<Decision>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Question {
    subject: NumericIdentity,
    direction: Direction,
    remote: NumericIdentity,
    port: PortProto,
    outcome: Outcome,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Outcome {
    Allowed,
    DeniedByRule,
    DeniedByDefault,
}

impl Policies {
    pub(super) fn new(tables: Tables, options: &policy::Options) -> Self {
        let (rows, rules) = (tables.policy_map.snapshot(), tables.rules.snapshot());
        let (by_text, decided, closed) = Default::default();
        Self { tables, aggregates: options.aggregates, rows, rules, by_text, decided, closed }
    }

    /// Catches up with the tables. Call it before each batch.
    pub(super) fn refresh(&mut self) {
        let (rows, rules) = (self.tables.policy_map.snapshot(), self.tables.rules.snapshot());
        if rules.revision() != self.rules.revision() {
            self.by_text.clear();
        }
        if (rows.revision(), rules.revision()) != (self.rows.revision(), self.rules.revision())
            || self.decided.len() > MAX_CACHED
        {
            self.decided.clear();
            self.closed.clear();
        }
        (self.rows, self.rules) = (rows, rules);
    }

    /// `None` if policy has not decided on the event, or has changed its mind since.
    pub(super) fn behind(&mut self, event: &Event, source: &Endpoint, destination: &Endpoint) -> Option<Arc<Decision>> {
        let denied = |reason| match reason {
            DropReason::POLICY_DENIED => Some(Outcome::DeniedByDefault),
            DropReason::POLICY_DENIED_BY_DENYLIST => Some(Outcome::DeniedByRule),
            _ => None,
        };
        let (direction, outcome, tuple) = match event {
            Event::Packet(packet) => match packet.kind {
                EventKind::PolicyVerdict { direction, verdict: Verdict::Deny(reason), .. }
                | EventKind::Drop { direction: Some(direction), reason, .. } => {
                    (direction, denied(reason)?, packet.tuple?)
                }
                EventKind::PolicyVerdict { direction, .. } => (direction, Outcome::Allowed, packet.tuple?),
                _ => return None,
            },
            // Whether the name is allowed or not, the rules that lead to the proxy have decided.
            Event::Dns(dns) if !matches!(dns.step, DnsStep::Answered(_)) => {
                (Direction::Egress, Outcome::Allowed, Event::tuple_of(dns))
            }
            Event::Request(request) => (request.direction, Outcome::Allowed, Event::tuple_of_http(request, false)),
            _ => return None,
        };
        let (subject, remote) =
            if direction == Direction::Egress { (source, destination) } else { (destination, source) };
        let [subject, remote] = [subject, remote].map(|end| NumericIdentity::new(end.identity));
        let port = PortProto::new(tuple.dst_port, tuple.protocol().unwrap_or(Protocol::Any));
        let question = Question { subject, direction, remote, port, outcome };
        if outcome == Outcome::DeniedByDefault {
            return Some(self.closing(subject, direction));
        }
        if let Some(known) = self.decided.get(&question) {
            return known.clone();
        }
        let decision = self.deciding(question);
        self.decided.insert(question, decision.clone());
        decision
    }

    fn deciding(&mut self, Question { subject, direction, remote, port, outcome }: Question) -> Option<Arc<Decision>> {
        let row = PolicyLookup::new(&self.rows, self.aggregates).row(subject, direction, remote, port)?;
        if (row.verdict == PolicyVerdict::Deny) != (outcome == Outcome::DeniedByRule) {
            return None;
        }
        if self.by_text.is_empty() {
            self.by_text
                .extend(self.rules.iter().map(|row| (row.rule.resource.to_string(), row.rule.resource.clone())));
        }
        let policies = self.named(row.derived_from.iter().filter_map(|text| self.by_text.get(&**text)));
        Some(Arc::new(Decision { policies, redirects: row.verdict.is_redirect() }))
    }

    fn closing(&mut self, subject: NumericIdentity, direction: Direction) -> Arc<Decision> {
        if let Some(known) = self.closed.get(&(subject, direction)) {
            return Arc::clone(known);
        }
        let labels = match subject {
            NumericIdentity::HOST => Some(self.tables.host.labels()),
            _ => self.tables.identities.snapshot().get(&subject).map(|row| row.labels.clone()),
        };
        let closes = |rule: &&Arc<model::Rule>| {
            rule.denies_by_default(direction) && labels.as_ref().is_some_and(|labels| rule.subject.matches(labels))
        };
        let policies = self.named(self.rules.iter().map(|row| &row.rule).filter(closes).map(|rule| &rule.resource));
        let decision = Arc::new(Decision { policies, redirects: false });
        self.closed.insert((subject, direction), Arc::clone(&decision));
        decision
    }

    fn named<'a>(&self, resources: impl Iterator<Item = &'a RuleResource>) -> Vec<pb::Policy> {
        let mut resources: Vec<_> = resources.collect();
        resources.dedup();
        resources.into_iter().take(MAX_NAMED).map(|resource| describe(resource, self.rules.revision())).collect()
    }
}

pub(crate) fn describe(RuleResource { namespace, name, kind, .. }: &RuleResource, revision: u64) -> pb::Policy {
    let labels = [("derived-from", kind.name()), ("name", name), ("namespace", namespace)].into_iter();
    let labels = labels.filter(|(_, value)| !value.is_empty());
    pb::Policy {
        name: name.to_string(),
        namespace: namespace.to_string(),
        labels: labels.map(|(key, value)| format!("k8s:{}{key}={value}", model::keys::POLICY_PREFIX)).collect(),
        revision,
        kind: kind.name().to_owned(),
    }
}
