//! Tells whether a policy can fit the kernel's map, by the agents' own counting.
//!
//! Only ranges and entities are counted. Which pods and addresses a selector or a name matches, only a cluster knows, and
//! other policies for the same pods add their entries.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{Labels, NumericIdentity, Peer, Rule, Selector};
use policy::{Limits, Options, RowOp};
use tables::{Excess, PolicyRule};

use crate::agent::{Agent, Inputs};

/// A range of ports is at most 30 blocks, for each of three protocols.
const MAX_BLOCKS: usize = 90;
/// More than the identities that an entity stands for without a cluster.
const RESERVED: usize = 32;

/// In what the rules of a policy are too large for the pods of one of their selectors.
pub(crate) fn excess(rules: &[Arc<Rule>], max_rows: u32) -> Option<Excess> {
    let mut by_subject: BTreeMap<&Selector, Vec<&Rule>> = BTreeMap::new();
    rules.iter().for_each(|rule| by_subject.entry(&rule.subject).or_default().push(rule));
    by_subject.values().filter(|rules| most_rows(rules) > max_rows as usize).find_map(|rules| count(rules, max_rows))
}

/// An upper bound that spares most policies the counting.
fn most_rows(rules: &[&Rule]) -> usize {
    let size = |peer: &Peer| match peer {
        Peer::Cidr(peer) => 1 + peer.except.len(),
        _ => 0,
    };
    let peers: usize = rules.iter().flat_map(|rule| rule.peers()).map(size).sum();
    let entries = rules.iter().flat_map(|rule| rule.ingress.iter().chain(&rule.egress));
    (RESERVED + peers).saturating_mul(entries.map(|entry| 1 + MAX_BLOCKS * entry.ports.len()).sum())
}

fn count(rules: &[&Rule], max_rows: u32) -> Option<Excess> {
    let row = |(index, rule): (usize, &&Rule)| PolicyRule {
        rule: Arc::new(Rule { subject: Selector::all(), ..Rule::clone(rule) }),
        index,
    };
    let rules: Vec<_> = rules.iter().enumerate().map(row).collect();
    let limits = Limits { rows: max_rows, ..Limits::default() };
    let options = Options { limits, ..Options::new(model::ClusterName::DEFAULT, model::Aggregates::default()) };
    let api_servers = Default::default();
    let mut core = Agent::new(Inputs { options, rules: &rules, pods: &[], own: None, nodes: &[], api_servers }).core();
    core.handle_local(NumericIdentity::new(NumericIdentity::MIN_ALLOCATED), Some(Labels::default()));
    core.resolve().into_iter().find_map(|op| if let RowOp::Upsert(row) = op { row.excess } else { None })
}
