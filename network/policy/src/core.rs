//! Computes the changes of policy rows that follow from changes of rules, identities and local endpoints.
//!
//! The rows of one set for one peer depend on nothing but the terms of the selectors that select this peer. So every
//! change only marks such pairs, and [`Core::resolve`] computes each marked pair anew.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::{Labels, NamedPort, NumericIdentity, Rule};
use tables::{Excess, PolicyKey, PolicyMapRow, RuleKey};

use crate::grants::{Grants, Pool, Shared};
use crate::resolved_rules::{ResolvedRules, Subject, resolve_rules};
use crate::selector_cache::SelectorId;
use crate::set_rows::{Profile, SetRows};
use crate::{Options, SelectorCache};

/// A change of table `policy-map`. Changes must be applied in their order.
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
    pool: Pool,
    rules: BTreeMap<RuleKey, Arc<Rule>>,
    sets: BTreeMap<NumericIdentity, Set>,
    /// The named ports of identities whose labels do not tell them.
    named_ports: BTreeMap<NumericIdentity, Vec<NamedPort>>,
    /// Deleted identities. Their rows stay until no address has the identity any more.
    leaving: BTreeSet<NumericIdentity>,
    /// Rows of deleted sets that are still to be deleted.
    gone: Vec<RowOp>,
    dirty_sets: BTreeSet<NumericIdentity>,
    /// Peers by set.
    dirty_pairs: BTreeMap<NumericIdentity, BTreeSet<NumericIdentity>>,
}

#[derive(Default)]
struct Set {
    labels: Labels,
    fixed: BTreeMap<NumericIdentity, Shared<Grants>>,
    peers: BTreeMap<SelectorId, Shared<Grants>>,
    rows: SetRows,
    /// Whether it needs Envoy. Then the rows of a peer also depend on the terms in `fixed`.
    has_http: bool,
    /// The number of identities at which its selectors needed too many comparisons. It then uses none.
    too_wide_at: Option<usize>,
}

// === impl Core ===

impl Core {
    /// Creates the state of a node without rules, identities and endpoints.
    pub fn new(options: Options) -> Self {
        let cache = SelectorCache::new(options.aggregates);
        let (pool, rules, sets, named_ports, leaving, gone, dirty_sets, dirty_pairs) = Default::default();
        Self { options, cache, pool, rules, sets, named_ports, leaving, gone, dirty_sets, dirty_pairs }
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
        // The identities of a policy's ranges come after its selectors, so a set can outgrow its limit here.
        if self.cache.has_compared(self.options.limits.comparisons / 8) {
            for id in self.sets.keys().copied().collect::<Vec<_>>() {
                let keys = self.sets[&id].peers.keys().map(|selector| self.cache.key(*selector));
                if self.cache.exceeds(keys, self.options.limits_of(id).comparisons) {
                    self.resolve_again(id);
                }
            }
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
            // To try again takes a pass over all identities, so it waits until an eighth of them has gone.
            let may_fit = |set: &Set| set.too_wide_at.is_some_and(|count| self.cache.identities() <= count - count / 8);
            self.dirty_sets.extend(self.sets.iter().filter(|(_, set)| may_fit(set)).map(|(id, _)| *id));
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
                set.peers.keys().rev().for_each(|selector| self.cache.release(*selector, id));
                set.rows.delete(id, &mut self.gone);
            }
        }
    }

    /// Returns the changes of rows that result from all calls since the last one.
    pub fn resolve(&mut self) -> Vec<RowOp> {
        let mut ops = std::mem::take(&mut self.gone);
        let has_unused_grants = !ops.is_empty() || !self.dirty_sets.is_empty();
        for id in std::mem::take(&mut self.dirty_sets) {
            self.resolve_again(id);
        }
        for (id, remotes) in std::mem::take(&mut self.dirty_pairs) {
            let Some(Set { fixed, peers, rows, has_http, too_wide_at, .. }) = self.sets.get_mut(&id) else { continue };
            let profile = |remote| {
                let selected = self.cache.selected_by(remote).iter().filter_map(|selector| peers.get(selector));
                let grants = fixed.get(&remote).into_iter().chain(selected).cloned().collect();
                let wider = self.options.aggregates.lookups(remote).filter(|wider| *has_http && *wider != remote);
                let inherited = wider.filter_map(|wider| fixed.get(&wider)).cloned().collect();
                let named_ports = || named_ports(self.cache.labels(remote), self.named_ports.get(&remote));
                (remote, Profile::new(grants, inherited, named_ports))
            };
            let bounds = (self.options.limits_of(id), too_wide_at.map(|_| Excess::Selectors));
            rows.update(id, remotes.into_iter().map(profile), bounds, &mut ops);
        }
        if has_unused_grants {
            self.pool.sweep();
        }
        ops
    }

    /// The namespace of the local endpoints with this identity.
    pub fn namespace_of(&self, id: NumericIdentity) -> Option<Arc<str>> {
        self.sets.get(&id)?.labels.namespace().map(Arc::from)
    }

    /// The selectors in use, with the identities that they select.
    pub fn selectors(&self) -> &SelectorCache {
        &self.cache
    }

    /// Marks a peer in the sets that use a selector that selects it, or selected it `before`.
    fn touch(&mut self, remote: NumericIdentity, before: &[SelectorId]) {
        let selectors = before.iter().chain(self.cache.selected_by(remote));
        for set in selectors.flat_map(|selector| self.cache.users(*selector)) {
            self.dirty_pairs.entry(set).or_default().insert(remote);
        }
    }

    /// Combines the rules for a set anew, and marks the peers of all terms that differ from before.
    fn resolve_again(&mut self, identity: NumericIdentity) {
        let Some(set) = self.sets.get_mut(&identity) else { return };
        let named_ports = named_ports(Some(&set.labels), self.named_ports.get(&identity));
        let subject = Subject { identity, labels: &set.labels, named_ports: &named_ports };
        let mut resolved = resolve_rules(&subject, self.rules.values(), &self.options, &mut self.pool);
        let is_too_wide = self.cache.exceeds(resolved.peers.keys(), self.options.limits_of(identity).comparisons);
        set.too_wide_at = is_too_wide.then(|| self.cache.identities());
        if is_too_wide {
            resolved = ResolvedRules::default();
        }
        let fixed = resolved.fixed.into_iter().map(|(remote, grants)| (remote, self.pool.join(grants))).collect();
        let acquire = |(key, grants)| (self.cache.acquire(key, identity), self.pool.join(grants));
        let peers: BTreeMap<_, _> = resolved.peers.into_iter().map(acquire).collect();
        let selected = differing(&set.peers, &peers).flat_map(|selector| self.cache.members(selector));
        self.dirty_pairs.entry(identity).or_default().extend(differing(&set.fixed, &fixed).chain(selected));
        if resolved.has_http != set.has_http || (set.has_http && set.fixed != fixed) {
            self.dirty_pairs.entry(identity).or_default().extend(set.rows.peers());
        }
        // The last first, because that is the cheap end of an identity's list of selectors.
        for unused in set.peers.keys().rev().filter(|selector| !peers.contains_key(selector)) {
            self.cache.release(*unused, identity);
        }
        (set.fixed, set.peers, set.has_http) = (fixed, peers, resolved.has_http);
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

#[cfg(test)]
mod limit_tests;
#[cfg(test)]
mod tests;
