//! The brute-force evaluator: for each packet it reads every element of every policy, as JSON.
//!
//! It uses no crate of this workspace, and knows no identities, rows, prefixes of ports or precedence numbers. It does not
//! validate: it leaves out the objects that were made invalid.

mod name;
mod party;
mod peers;
mod ports;
mod selector;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::Range;

use serde_json::Value;

use crate::case::{Case, Flow, Sides, Verdict, list, text};
use crate::differences::{Dialect, Difference};
use party::Party;

/// One element of a list of rules, and where it stands.
pub(crate) struct Element<'a> {
    pub(crate) policy: &'a Value,
    pub(crate) spec: &'a Value,
    /// `ingress`, `egress`, `ingressDeny` or `egressDeny`.
    pub(crate) section: &'static str,
    pub(crate) value: &'a Value,
}

pub(crate) struct Brute<'a> {
    case: &'a Case,
    parties: BTreeMap<IpAddr, Party<'a>>,
    specs: Vec<Spec<'a>>,
    pub(crate) elements: Vec<Element<'a>>,
}

struct Spec<'a> {
    policy: &'a Value,
    value: &'a Value,
    /// The addresses of the local parties that it selects.
    subjects: Vec<IpAddr>,
    /// The positions of its elements.
    elements: Range<usize>,
}

/// The verdict of one end, and the positions of the elements that give it.
pub(crate) struct Judged {
    pub(crate) verdict: Verdict,
    pub(crate) by: Vec<usize>,
}

/// A packet at the door of one end.
struct Question<'a> {
    case: &'a Case,
    dialect: Dialect,
    egress: bool,
    subject: &'a Party<'a>,
    peer: &'a Party<'a>,
    flow: Flow,
    /// The peer is taken without its labels and named ports, like Cilium's aggregate identities.
    peer_is_blank: bool,
}

impl<'a> Brute<'a> {
    pub(crate) fn new(case: &'a Case) -> Self {
        let ends = case.flows.iter().flat_map(|flow| [flow.from, flow.to]).collect::<BTreeSet<_>>();
        let parties: BTreeMap<_, _> = ends.into_iter().map(|address| (address, Party::at(case, address))).collect();
        let (mut specs, mut elements) = (Vec::new(), Vec::new());
        for (position, policy) in case.objects.iter().enumerate() {
            if case.invalid.contains(&position) || !text(&policy["kind"]).ends_with("NetworkPolicy") {
                continue;
            }
            for spec in policy.get("spec").into_iter().chain(list(&policy["specs"])) {
                let first = elements.len();
                for section in ["ingress", "egress", "ingressDeny", "egressDeny"] {
                    elements.extend(list(&spec[section]).iter().map(|value| Element { policy, spec, section, value }));
                }
                let subjects =
                    parties.values().filter(|party| party.is_local && peers::is_subject(party, policy, spec));
                let subjects = subjects.map(|party| party.address).collect();
                specs.push(Spec { policy, value: spec, subjects, elements: first..elements.len() });
            }
        }
        Self { case, parties, specs, elements }
    }

    pub(crate) fn verdicts(&self, flow: Flow, dialect: Dialect) -> Sides {
        dialect.shows(self.judge(flow, dialect).map(|side| side.verdict), self.parties[&flow.to].is_host)
    }

    pub(crate) fn judge(&self, flow: Flow, dialect: Dialect) -> [Judged; 2] {
        let (from, to) = (&self.parties[&flow.from], &self.parties[&flow.to]);
        [(true, from, to), (false, to, from)].map(|(egress, subject, peer)| {
            self.side(&Question { case: self.case, dialect, egress, subject, peer, flow, peer_is_blank: false })
        })
    }

    /// Whether the DNS proxy passes a query on, which the source's policy has redirected to it.
    pub(crate) fn may_ask(&self, flow: Flow, name: &str) -> bool {
        let (subject, peer) = (&self.parties[&flow.from], &self.parties[&flow.to]);
        let q = &Question {
            case: self.case,
            dialect: Dialect::OURS,
            egress: true,
            subject,
            peer,
            flow,
            peer_is_blank: false,
        };
        let specs = || self.specs.iter().filter(|spec| spec.subjects.contains(&flow.from));
        let allowing =
            |spec: &Spec<'_>| self.elements[spec.elements.clone()].iter().filter(|element| element.section == "egress");
        let closes = |spec: &Spec<'_>| {
            let has_elements =
                self.elements[spec.elements.clone()].iter().any(|element| element.section.starts_with("egress"));
            q.closes(spec.policy, spec.value, has_elements).1
        };
        let is_open = self.case.enable_policy != "always" && !specs().any(closes);
        is_open
            || specs()
                .flat_map(allowing)
                .any(|element| ports::allow_name(q, element, name) && peers::selects(q, element))
    }

    fn side(&self, q: &Question<'_>) -> Judged {
        let plain = |verdict| Judged { verdict, by: Vec::new() };
        if !q.subject.is_local {
            return plain(Verdict::Elsewhere);
        }
        if self.case.enable_policy == "never" {
            return plain(Verdict::Allowed);
        }
        let (mut closed, mut has_rules) = (self.case.enable_policy == "always", false);
        let mut said: BTreeMap<Verdict, Vec<usize>> = BTreeMap::new();
        for spec in self.specs.iter().filter(|spec| spec.subjects.contains(&q.subject.address)) {
            let ours = || spec.elements.clone().filter(|at| self.elements[*at].section.starts_with(q.direction()));
            let (rules, closes) = q.closes(spec.policy, spec.value, ours().next().is_some());
            (has_rules, closed) = (has_rules || rules, closed || closes);
            for at in ours() {
                if let Some(verdict) = q.says(&self.elements[at]) {
                    said.entry(verdict).or_default().push(at);
                }
            }
        }
        // A deny beats a redirect, and that a plain allow.
        if let Some((verdict, by)) = said.pop_last() {
            return Judged { verdict, by };
        }
        let from_own_node = !q.egress && q.peer.is_host && self.case.allow_localhost;
        let forgotten = !has_rules && q.dialect.has(Difference::NodeNeedsARule);
        plain(if !closed || (from_own_node && !forgotten) { Verdict::Allowed } else { Verdict::Closed })
    }
}

impl Question<'_> {
    fn direction(&self) -> &'static str {
        if self.egress { "egress" } else { "ingress" }
    }

    fn may_use_names(&self) -> bool {
        !self.subject.is_host || self.dialect.has(Difference::NodesUseNames)
    }

    /// Whether a spec speaks of this direction, and whether it closes it.
    fn closes(&self, policy: &Value, spec: &Value, has_elements: bool) -> (bool, bool) {
        if policy["kind"] == "NetworkPolicy" {
            let names = |kind| list(&spec["policyTypes"]).iter().any(|named| named == kind);
            let closes =
                has_elements || if self.egress { names("Egress") } else { names("Ingress") || !names("Egress") };
            return (closes, closes);
        }
        let counts = has_elements || !self.dialect.has(Difference::DefaultDenyNeedsARule);
        (has_elements, counts && spec["enableDefaultDeny"][self.direction()].as_bool().unwrap_or(has_elements))
    }

    /// What one element says of the packet, if anything.
    fn says(&self, element: &Element<'_>) -> Option<Verdict> {
        let of = |q: &Self| ports::verdict(q, element).filter(|_| peers::selects(q, element));
        let has_aggregate = self.peer.pod().is_some() || self.peer.is("remote-node");
        let also_blank = has_aggregate && self.dialect.has(Difference::NegationSelectsAggregates);
        let verdict = of(self).max(also_blank.then(|| of(&Self { peer_is_blank: true, ..*self })).flatten())?;
        Some(if element.section.ends_with("Deny") { Verdict::Denied } else { verdict })
    }
}
