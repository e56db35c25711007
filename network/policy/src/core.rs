//! Computes the changes of policy rows that follow from changes of rules, identities and local endpoints.
//!
//! The rows of one set for one peer depend on nothing but the terms of the selectors that select this peer. So every
//! change only marks such pairs, and [`Core::resolve`] computes each marked pair anew.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::{Labels, NamedPort, NumericIdentity, Rule};
use tables::{PolicyKey, PolicyMapRow, RuleKey};

use crate::resolved_rules::{ResolvedRules, Subject, Term, resolve_rules};
use crate::rows::rows_for;
use crate::selector_cache::SelectorId;
use crate::{Options, SelectorCache};

/// A change of table `policy-map`.
#[derive(Debug, Clone, PartialEq)]
pub enum RowOp {
    /// The row is new or changed.
    Upsert(PolicyMapRow),
    /// The row is deleted.
    Delete(PolicyKey),
}

/// The policy of this node.
pub struct Core {
    options: Options,
    cache: SelectorCache,
    rules: BTreeMap<RuleKey, Arc<Rule>>,
    sets: BTreeMap<NumericIdentity, Set>,
    /// The named ports of identities whose labels do not tell them.
    named_ports: BTreeMap<NumericIdentity, Vec<NamedPort>>,
    /// Deleted identities. Their rows stay until no address has the identity any more.
    leaving: BTreeSet<NumericIdentity>,
    /// Rows of deleted sets that are still to be deleted.
    gone: Vec<PolicyKey>,
    dirty_sets: BTreeSet<NumericIdentity>,
    /// Set and peer.
    dirty_pairs: BTreeSet<(NumericIdentity, NumericIdentity)>,
}

#[derive(Default)]
struct Set {
    labels: Labels,
    fixed: BTreeMap<NumericIdentity, Vec<Term>>,
    peers: BTreeMap<SelectorId, Vec<Term>>,
    /// By peer, each list sorted by key.
    rows: BTreeMap<NumericIdentity, Vec<PolicyMapRow>>,
}

// === impl Core ===

impl Core {
    /// Creates the state of a node without rules, identities and endpoints.
    pub fn new(options: Options) -> Self {
        let cache = SelectorCache::new(options.aggregates);
        let (rules, sets, named_ports, leaving, gone, dirty_sets, dirty_pairs) = Default::default();
        Self { options, cache, rules, sets, named_ports, leaving, gone, dirty_sets, dirty_pairs }
    }

    /// Adds or replaces a rule, or removes it (`None`).
    pub fn handle_rule(&mut self, key: RuleKey, rule: Option<Arc<Rule>>) {
        let before = match rule.clone() {
            Some(rule) => self.rules.insert(key, rule),
            None => self.rules.remove(&key),
        };
        for (id, set) in &self.sets {
            if before.iter().chain(&rule).any(|rule| rule.subject.matches(&set.labels)) {
                self.dirty_sets.insert(*id);
            }
        }
    }

    /// Adds an identity or changes its labels.
    pub fn handle_identity(&mut self, id: NumericIdentity, labels: Labels) {
        self.leaving.remove(&id);
        if let Some(before) = self.cache.upsert(id, labels) {
            self.touch(id, &before);
        }
    }

    /// Marks an identity as deleted. Its rows stay until [`handle_unused`](Self::handle_unused) is called.
    pub fn handle_identity_gone(&mut self, id: NumericIdentity) {
        self.leaving.insert(id);
    }

    /// The deleted identities that still have rows.
    pub fn leaving(&self) -> Vec<NumericIdentity> {
        self.leaving.iter().copied().collect()
    }

    /// Removes a deleted identity, because no address has it any more.
    pub fn handle_unused(&mut self, id: NumericIdentity) {
        if self.leaving.remove(&id) {
            let before = self.cache.remove(id);
            self.touch(id, &before);
        }
    }

    /// Sets the named ports of all pods with this identity. They count only if its labels name none.
    pub fn handle_named_ports(&mut self, id: NumericIdentity, ports: Vec<NamedPort>) {
        if self.named_ports.get(&id).map_or(&[][..], Vec::as_slice) == ports {
            return;
        }
        if ports.is_empty() {
            self.named_ports.remove(&id)
        } else {
            self.named_ports.insert(id, ports)
        };
        self.dirty_sets.extend(self.sets.contains_key(&id).then_some(id));
        self.touch(id, &[]);
    }

    /// Records that a local endpoint has this identity, or that none has it any more (`None`).
    pub fn handle_local(&mut self, id: NumericIdentity, labels: Option<Labels>) {
        match labels {
            Some(labels) if self.sets.get(&id).is_some_and(|set| set.labels == labels) => {}
            Some(labels) => {
                self.sets.entry(id).or_default().labels = labels;
                self.dirty_sets.insert(id);
            }
            None => {
                let Some(set) = self.sets.remove(&id) else { return };
                set.peers.keys().for_each(|selector| self.cache.release(*selector, id));
                self.gone.extend(set.rows.values().flatten().map(|row| row.key));
            }
        }
    }

    /// Returns the changes of rows that result from all calls since the last one.
    pub fn resolve(&mut self) -> Vec<RowOp> {
        let mut ops: Vec<RowOp> = self.gone.drain(..).map(RowOp::Delete).collect();
        for id in std::mem::take(&mut self.dirty_sets) {
            self.resolve_again(id);
        }
        for (id, remote) in std::mem::take(&mut self.dirty_pairs) {
            let Some(set) = self.sets.get_mut(&id) else { continue };
            let selected = self.cache.selected_by(remote).iter().filter_map(|selector| set.peers.get(selector));
            let terms = set.fixed.get(&remote).into_iter().chain(selected).flatten();
            let now =
                rows_for(id, remote, terms, || named_ports(self.cache.labels(remote), self.named_ports.get(&remote)));
            diff(set.rows.get(&remote).map_or(&[], Vec::as_slice), &now, &mut ops);
            if now.is_empty() {
                set.rows.remove(&remote)
            } else {
                set.rows.insert(remote, now)
            };
        }
        ops
    }

    /// The selectors in use, with the identities that they select.
    pub fn selectors(&self) -> &SelectorCache {
        &self.cache
    }

    /// Marks a peer in the sets that use a selector that selects it, or selected it `before`.
    fn touch(&mut self, remote: NumericIdentity, before: &[SelectorId]) {
        let selectors = before.iter().chain(self.cache.selected_by(remote));
        self.dirty_pairs.extend(selectors.flat_map(|selector| self.cache.users(*selector)).map(|set| (set, remote)));
    }

    /// Combines the rules for a set anew, and marks the peers of all terms that differ from before.
    fn resolve_again(&mut self, identity: NumericIdentity) {
        let Some(set) = self.sets.get_mut(&identity) else { return };
        let named_ports = named_ports(Some(&set.labels), self.named_ports.get(&identity));
        let subject = Subject { identity, labels: &set.labels, named_ports: &named_ports };
        let ResolvedRules { fixed, peers } = resolve_rules(&subject, self.rules.values(), &self.options);
        let peers: BTreeMap<_, _> =
            peers.into_iter().map(|(key, terms)| (self.cache.acquire(key, identity), terms)).collect();
        let selected = differing(&set.peers, &peers).flat_map(|selector| self.cache.members(selector));
        self.dirty_pairs.extend(differing(&set.fixed, &fixed).chain(selected).map(|remote| (identity, remote)));
        for unused in set.peers.keys().filter(|selector| !peers.contains_key(selector)) {
            self.cache.release(*unused, identity);
        }
        (set.fixed, set.peers) = (fixed, peers);
    }
}

fn named_ports(labels: Option<&Labels>, of_pods: Option<&Vec<NamedPort>>) -> Vec<NamedPort> {
    let labelled = labels.map(NamedPort::of_labels).filter(|ports| !ports.is_empty());
    labelled.or_else(|| of_pods.cloned()).unwrap_or_default()
}

/// The keys that only one map has, or that have different values.
fn differing<'a, K: Ord + Copy, V: PartialEq>(
    before: &'a BTreeMap<K, V>,
    now: &'a BTreeMap<K, V>,
) -> impl Iterator<Item = K> + 'a {
    let changed = now.iter().filter(|(key, value)| before.get(key) != Some(value)).map(|(key, _)| key);
    changed.chain(before.keys().filter(|key| !now.contains_key(key))).copied()
}

/// Adds the changes from one sorted list of rows to another.
fn diff(before: &[PolicyMapRow], now: &[PolicyMapRow], ops: &mut Vec<RowOp>) {
    let find = |rows: &[PolicyMapRow], row: &PolicyMapRow| rows.binary_search_by_key(&row.key, |other| other.key).ok();
    let changed = now.iter().filter(|row| find(before, row).is_none_or(|at| before[at] != **row));
    ops.extend(changed.cloned().map(RowOp::Upsert));
    ops.extend(before.iter().filter(|row| find(now, row).is_none()).map(|row| RowOp::Delete(row.key)));
}

#[cfg(test)]
mod tests;
