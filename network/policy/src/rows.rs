//! Turns all terms for one peer into map rows.
//!
//! For a peer, the kernel finds only the row with the longest prefix. So no row may lie within a row of higher precedence,
//! which it would hide. Rows of the peer's aggregate and of identity 0 need no such care: the kernel compares them itself.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{Direction, NamePattern, NamedPort, NumericIdentity, PortPrefix};
use tables::{PolicyKey, PolicyMapRow, PolicyVerdict};

use crate::resolved_rules::{Term, TermPorts};

/// The rows for a peer with these named ports, sorted by key. The caller fills in set and peer.
pub(crate) fn rows_for<'a>(terms: impl Iterator<Item = &'a Term>, named_ports: &[NamedPort]) -> Vec<PolicyMapRow> {
    let (set, remote) = (NumericIdentity::UNKNOWN, NumericIdentity::UNKNOWN);
    let mut by_port: BTreeMap<(Direction, PortPrefix), Vec<&Term>> = BTreeMap::new();
    for term in terms {
        let mut add = |port: &PortPrefix| by_port.entry((term.direction, *port)).or_default().push(term);
        match &term.ports {
            TermPorts::Known(ports) => ports.iter().for_each(&mut add),
            TermPorts::OfPeer(port, action) => port.prefixes(named_ports, *action).iter().for_each(&mut add),
        }
    }
    let mut rows = Vec::new();
    // The rows that cover the current one. Their verdicts never fall from one to the next.
    let mut covering: Vec<(Direction, PortPrefix, PolicyVerdict)> = Vec::new();
    for ((direction, port), terms) in by_port {
        covering.retain(|(side, wider, _)| *side == direction && wider.covers(port));
        let Some(verdict) = terms.iter().map(|term| term.verdict).max() else { continue };
        if covering.last().is_none_or(|(.., wider)| *wider <= verdict) {
            covering.push((direction, port, verdict));
            rows.push(row(PolicyKey { set, direction, remote, port }, verdict, terms));
        }
    }
    rows
}

fn row(key: PolicyKey, verdict: PolicyVerdict, mut terms: Vec<&Term>) -> PolicyMapRow {
    terms.retain(|term| verdict != PolicyVerdict::Deny || term.verdict == verdict);
    let names = match verdict {
        // A rule that allows the port without DNS rules allows every name.
        PolicyVerdict::Dns if terms.iter().any(|term| term.verdict == PolicyVerdict::Allow) => {
            [NamePattern::any()].into()
        }
        PolicyVerdict::Dns => sorted(terms.iter().flat_map(|term| term.names.iter())),
        PolicyVerdict::Allow | PolicyVerdict::Deny => Arc::default(),
    };
    let derived_from = sorted(terms.iter().map(|term| &term.origin).filter(|origin| !origin.is_empty()));
    PolicyMapRow { key, verdict, names, derived_from, excess: None }
}

fn sorted<'a, T: Ord + Clone + 'a>(items: impl Iterator<Item = &'a T>) -> Arc<[T]> {
    let mut items: Vec<&T> = items.collect();
    items.sort_unstable();
    items.dedup();
    items.into_iter().cloned().collect()
}
