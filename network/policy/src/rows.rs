//! Turns all terms for one peer into map rows.
//!
//! For a peer, the kernel finds only the row with the longest prefix. So no row may lie within a row of higher precedence,
//! which it would hide. Rows of the peer's aggregate and of identity 0 need no such care: the kernel compares them itself.
//!
//! A row for Envoy is different: its listener must know every rule that allows the packet. So it includes the terms of wider ports,
//! and those that the peer inherits from its aggregate and from identity 0. It has the longest prefix of them all, and so wins.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{Direction, NamePattern, NamedPort, NumericIdentity, PortPrefix};
use tables::{PolicyKey, PolicyMapRow, PolicyVerdict, ProxyPolicy};

use crate::resolved_rules::{Term, TermPorts};

/// The terms for one block of ports.
#[derive(Default)]
struct Terms<'a> {
    own: Vec<&'a Term>,
    inherited: Vec<&'a Term>,
}

/// The rows for a peer with these named ports, sorted by key. The caller fills in set and peer.
pub(crate) fn rows_for<'a>(
    own: impl Iterator<Item = &'a Term>,
    inherited: impl Iterator<Item = &'a Term>,
    named_ports: &[NamedPort],
) -> Vec<PolicyMapRow> {
    let (set, remote) = (NumericIdentity::UNKNOWN, NumericIdentity::UNKNOWN);
    let mut by_port: BTreeMap<(Direction, PortPrefix), Terms<'_>> = BTreeMap::new();
    for (term, is_own) in own.map(|term| (term, true)).chain(inherited.map(|term| (term, false))) {
        let mut add = |port: &PortPrefix| {
            let terms = by_port.entry((term.direction, *port)).or_default();
            if is_own { &mut terms.own } else { &mut terms.inherited }.push(term);
        };
        match &term.ports {
            TermPorts::Known(ports) => ports.iter().for_each(&mut add),
            TermPorts::OfPeer(port, action) => port.prefixes(named_ports, *action).iter().for_each(&mut add),
        }
    }
    let mut rows = Vec::new();
    // The rows that cover the current one. Their verdicts never fall from one to the next.
    let mut covering: Vec<(Direction, PortPrefix, PolicyVerdict)> = Vec::new();
    // The terms that cover it, and whether one of each block needs Envoy.
    let mut matching: Vec<(Direction, PortPrefix, &Terms<'_>, bool)> = Vec::new();
    for (&(direction, port), terms) in &by_port {
        covering.retain(|(side, wider, _)| *side == direction && wider.covers(port));
        matching.retain(|(side, wider, ..)| *side == direction && wider.covers(port));
        matching.push((direction, port, terms, terms.all().any(|term| term.verdict == PolicyVerdict::Http)));
        let is_proxied = matching.iter().any(|(.., terms, _)| !terms.own.is_empty()) && matching.iter().any(|it| it.3);
        let own = terms.own.iter().map(|term| term.verdict).max();
        let Some(verdict) = own.max(is_proxied.then_some(PolicyVerdict::Http)) else { continue };
        if covering.last().is_none_or(|(.., wider)| *wider <= verdict) {
            covering.push((direction, port, verdict));
            let terms = match verdict {
                PolicyVerdict::Http => matching.iter().flat_map(|(.., terms, _)| terms.all()).collect(),
                _ => terms.own.clone(),
            };
            let said = |(_, port, terms, _): &(_, PortPrefix, &Terms<'_>, _)| {
                Some((terms.own.iter().filter_map(|term| term.authentication).max()?, port.length()))
            };
            let authentication = matching.iter().rev().find_map(said).filter(|_| verdict != PolicyVerdict::Deny);
            rows.push(PolicyMapRow {
                authentication,
                ..row(PolicyKey { set, direction, remote, port }, verdict, terms)
            });
        }
    }
    rows
}

impl<'a> Terms<'a> {
    fn all(&self) -> impl Iterator<Item = &'a Term> {
        self.own.iter().chain(&self.inherited).copied()
    }
}

fn row(key: PolicyKey, verdict: PolicyVerdict, mut terms: Vec<&Term>) -> PolicyMapRow {
    terms.retain(|term| (verdict == PolicyVerdict::Deny) == (term.verdict == PolicyVerdict::Deny));
    let names = match verdict {
        // A rule that allows the port without DNS rules allows every name.
        PolicyVerdict::Dns if terms.iter().any(|term| term.verdict == PolicyVerdict::Allow) => {
            [NamePattern::any()].into()
        }
        PolicyVerdict::Dns => sorted(terms.iter().flat_map(|term| term.names.iter())),
        PolicyVerdict::Allow | PolicyVerdict::Http | PolicyVerdict::Deny => Arc::default(),
    };
    let proxy = (verdict == PolicyVerdict::Http).then(|| {
        let is_open = terms.iter().any(|term| term.verdict == PolicyVerdict::Allow);
        Arc::new(ProxyPolicy { is_open, rules: sorted(terms.iter().filter_map(|term| term.proxy.as_ref())).to_vec() })
    });
    let derived_from = sorted(terms.iter().map(|term| &term.origin).filter(|origin| !origin.is_empty()));
    PolicyMapRow { names, proxy, derived_from, ..PolicyMapRow::new(key, verdict) }
}

fn sorted<'a, T: Ord + Clone + 'a>(items: impl Iterator<Item = &'a T>) -> Arc<[T]> {
    let mut items: Vec<&T> = items.collect();
    items.sort_unstable();
    items.dedup();
    items.into_iter().cloned().collect()
}
