//! Computes the changes of policy rows that follow from changes of rules, identities and local endpoints.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::{Direction, Labels, NumericIdentity, PortProto, Protocol, Rule};
use tables::{PolicyKey, PolicyMapRow};

use crate::resolved_rules::{ALLOW, Allow, ResolvedRules, port_keys, resolve_rules};
use crate::{Options, PeerKey, SelectorCache};

/// Identity 0 as a row's peer means any peer.
const ANY: NumericIdentity = NumericIdentity::UNKNOWN;

/// A change of table `policy-map`.
#[derive(Debug, Clone, PartialEq)]
pub enum RowOp {
    /// The row is new or changed.
    Upsert(PolicyMapRow),
    /// The row is deleted.
    Delete(PolicyKey),
}

/// The key of a rule: namespace, name and position in its object.
type RuleKey = (Arc<str>, Arc<str>, usize);

/// The policy of this node.
pub struct Core {
    options: Options,
    cache: SelectorCache,
    rules: BTreeMap<RuleKey, Arc<Rule>>,
    sets: BTreeMap<NumericIdentity, Set>,
    /// For each selector, the sets that use it.
    users: BTreeMap<PeerKey, BTreeSet<NumericIdentity>>,
    /// Deleted identities. Their rows stay until no address has the identity any more.
    leaving: BTreeSet<NumericIdentity>,
    /// Rows of deleted sets that are still to be deleted.
    gone: Vec<PolicyKey>,
    dirty_sets: BTreeSet<NumericIdentity>,
    dirty_pairs: BTreeSet<(NumericIdentity, NumericIdentity)>,
}

struct Set {
    labels: Labels,
    resolved: ResolvedRules,
    rows: BTreeMap<PolicyKey, PolicyMapRow>,
}

// === impl Core ===

impl Core {
    /// Creates the state of a node without rules, identities and endpoints.
    pub fn new(options: Options) -> Self {
        let cache = SelectorCache::new(Arc::clone(&options.cluster));
        Self {
            options,
            cache,
            rules: BTreeMap::new(),
            sets: BTreeMap::new(),
            users: BTreeMap::new(),
            leaving: BTreeSet::new(),
            gone: Vec::new(),
            dirty_sets: BTreeSet::new(),
            dirty_pairs: BTreeSet::new(),
        }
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
        let changed = self.cache.upsert(id, labels);
        self.touch(id, changed);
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
            let changed = self.cache.remove(id);
            self.touch(id, changed);
        }
    }

    /// Records that a local endpoint has this identity, or that none has it any more (`None`).
    pub fn handle_local(&mut self, id: NumericIdentity, labels: Option<Labels>) {
        match labels {
            Some(labels) => {
                let set = self.sets.entry(id).or_insert_with(|| {
                    let (resolved, rows) = Default::default();
                    Set { labels: labels.clone(), resolved, rows }
                });
                set.labels = labels;
                self.dirty_sets.insert(id);
            }
            None => {
                let Some(set) = self.sets.remove(&id) else { return };
                for key in set.resolved.peers.keys() {
                    self.cache.release(key);
                    self.forget(key, id);
                }
                self.dirty_sets.remove(&id);
                self.gone.extend(set.rows.into_keys());
            }
        }
    }

    /// Returns the changes of rows that result from all calls since the last one.
    pub fn resolve(&mut self) -> Vec<RowOp> {
        let mut ops: Vec<RowOp> = std::mem::take(&mut self.gone).into_iter().map(RowOp::Delete).collect();
        for id in std::mem::take(&mut self.dirty_sets) {
            self.resolve_again(id);
            self.dirty_pairs.retain(|(set, _)| *set != id);
            let Some(set) = self.sets.get(&id) else { continue };
            let wanted = self.expand(id, set);
            if let Some(set) = self.sets.get_mut(&id) {
                let present = set.rows.keys().copied().collect();
                ops.extend(diff(&mut set.rows, present, wanted));
            }
        }
        for (id, remote) in std::mem::take(&mut self.dirty_pairs) {
            let Some(set) = self.sets.get(&id) else { continue };
            let wanted = self.expand_pair(id, set, remote);
            if let Some(set) = self.sets.get_mut(&id) {
                let present = Direction::BOTH
                    .into_iter()
                    .flat_map(|direction| rows_of(&set.rows, id, direction, remote))
                    .collect();
                ops.extend(diff(&mut set.rows, present, wanted));
            }
        }
        ops
    }

    /// The selectors in use, with the identities that they select.
    pub fn selectors(&self) -> &SelectorCache {
        &self.cache
    }

    fn touch(&mut self, id: NumericIdentity, changed: Vec<PeerKey>) {
        for key in changed {
            for set in self.users.get(&key).into_iter().flatten() {
                self.dirty_pairs.insert((*set, id));
            }
        }
    }

    fn resolve_again(&mut self, id: NumericIdentity) {
        let Some(set) = self.sets.get_mut(&id) else { return };
        let fresh = resolve_rules(id, &set.labels, self.rules.values(), &self.options);
        let before = std::mem::take(&mut set.resolved);
        for key in fresh.peers.keys() {
            self.cache.acquire(key);
            self.users.entry(key.clone()).or_default().insert(id);
        }
        set.resolved = fresh;
        // Release old selectors only now. Otherwise, selectors that are still used would be evaluated again.
        let kept: BTreeSet<PeerKey> = set.resolved.peers.keys().cloned().collect();
        for key in before.peers.keys() {
            self.cache.release(key);
            if !kept.contains(key) {
                self.forget(key, id);
            }
        }
    }

    fn forget(&mut self, key: &PeerKey, id: NumericIdentity) {
        if let Some(users) = self.users.get_mut(key) {
            users.remove(&id);
            if users.is_empty() {
                self.users.remove(key);
            }
        }
    }

    fn expand(&self, id: NumericIdentity, set: &Set) -> BTreeMap<PolicyKey, PolicyMapRow> {
        let mut rows = BTreeMap::new();
        add(&mut rows, id, ANY, &set.resolved.any);
        for (key, allows) in &set.resolved.peers {
            for remote in self.cache.members(key) {
                add(&mut rows, id, remote, allows);
            }
        }
        rows
    }

    fn expand_pair(
        &self,
        id: NumericIdentity,
        set: &Set,
        remote: NumericIdentity,
    ) -> BTreeMap<PolicyKey, PolicyMapRow> {
        let mut rows = BTreeMap::new();
        for (key, allows) in &set.resolved.peers {
            if self.cache.selects(key, remote) {
                add(&mut rows, id, remote, allows);
            }
        }
        rows
    }
}

fn add(rows: &mut BTreeMap<PolicyKey, PolicyMapRow>, set: NumericIdentity, remote: NumericIdentity, allows: &[Allow]) {
    for allow in allows {
        for port in port_keys(&allow.ports) {
            let key = PolicyKey { set, direction: allow.direction, remote, port };
            let row = rows.entry(key).or_insert_with(|| PolicyMapRow {
                key,
                deny: false,
                precedence: ALLOW,
                derived_from: Arc::default(),
            });
            if !allow.origin.is_empty() && !row.derived_from.contains(&allow.origin) {
                let mut origins = row.derived_from.to_vec();
                origins.push(Arc::clone(&allow.origin));
                origins.sort();
                row.derived_from = origins.into();
            }
        }
    }
}

/// The keys for one peer in one direction. They are contiguous in the map.
fn rows_of(
    rows: &BTreeMap<PolicyKey, PolicyMapRow>,
    set: NumericIdentity,
    direction: Direction,
    remote: NumericIdentity,
) -> impl Iterator<Item = PolicyKey> {
    let key = |port| PolicyKey { set, direction, remote, port };
    let (first, last) = (PortProto::new(0, Protocol::ALL[0]), PortProto::new(u16::MAX, Protocol::ALL[5]));
    rows.range(key(first)..=key(last)).map(|(key, _)| *key)
}

/// Makes the rows with the keys `present` equal to `wanted`; returns the necessary changes.
fn diff(
    rows: &mut BTreeMap<PolicyKey, PolicyMapRow>,
    present: Vec<PolicyKey>,
    wanted: BTreeMap<PolicyKey, PolicyMapRow>,
) -> Vec<RowOp> {
    let mut ops = Vec::new();
    let gone: Vec<PolicyKey> = present.into_iter().filter(|key| !wanted.contains_key(key)).collect();
    for (key, row) in wanted {
        if rows.get(&key) != Some(&row) {
            rows.insert(key, row.clone());
            ops.push(RowOp::Upsert(row));
        }
    }
    for key in gone {
        rows.remove(&key);
        ops.push(RowOp::Delete(key));
    }
    ops
}

#[cfg(test)]
mod tests;
