//! The policies in force: their references are resolved, and their ranges fit a node.
//!
//! Every range of every policy takes an identity and a map entry on every node, so one namespace could leave nothing for the
//! others. When the ranges do not fit, clusterwide policies come first, then the namespaces that need least, and in each the
//! smallest policy. A policy for which no room is left denies all traffic of its pods, since its deny rules would not hold.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use model::{Action, DefaultDeny, Direction, Label, Missing, NewDefault, Operator, Peer, Prefix, Rule, RuleEntry};

use crate::references::{count_peers, has_references, resolve_references};
use crate::{Object, ObjectKey, Objects, ParseOptions};

/// Different ranges in all policies, of each address family: three quarters of the kernel's map, which also has the pod
/// ranges of nodes.
const MAX_RANGES: usize = 49_152;
/// Likewise single addresses: a quarter of the map that also has those of pods.
const MAX_ADDRESSES: usize = 128_000;
/// Ranges, and peers that references stand for, in the policies of one namespace. Each takes about 100 bytes.
const MAX_OF_NAMESPACE: usize = 1 << 20;

const NO_ROOM: &str = "with its ranges, all policies together have more than 49152 ranges or 128000 single addresses";
const TOO_MANY: &str =
    "with its ranges, groups and Services, the policies of its namespace have more than 1048576 peers";

/// The versions of policies that differ from what was written.
#[derive(Default)]
pub struct Policies {
    /// For each policy with ranges or references, the number of the ranges and of the peers that the references stand for.
    sizes: BTreeMap<ObjectKey, usize>,
    total: usize,
    referring: BTreeSet<ObjectKey>,
    resolved: Objects,
    /// What stands in for the policies that are too large.
    closed: Objects,
}

/// The different ranges of the policies that were admitted so far.
#[derive(Default)]
struct Ranges {
    all: HashSet<Prefix>,
    /// By [`map_of`].
    counts: [usize; 4],
}

// === impl Policies ===

impl Policies {
    /// The policies among some objects.
    pub fn of(objects: &Objects, options: &ParseOptions) -> Self {
        let mut policies = Self::default();
        policies.update(objects.keys().cloned().collect(), objects, options);
        policies
    }

    /// The version of a policy that is in force; `None` if it is the one that was written.
    pub fn get(&self, key: &ObjectKey) -> Option<&Arc<Object>> {
        self.closed.get(key).or_else(|| self.resolved.get(key))
    }

    /// Whether a policy is too large. The first `missing` parts of its rules say why.
    pub fn is_closed(&self, key: &ObjectKey) -> bool {
        self.closed.contains_key(key)
    }

    /// The policies that refer to other objects.
    pub(crate) fn referring(&self) -> impl Iterator<Item = &ObjectKey> {
        self.referring.iter()
    }

    /// Takes note that some policies, or what they refer to, have changed. Returns the policies for which [`Self::get`] may
    /// have changed, with its earlier result.
    pub(crate) fn update(
        &mut self,
        changed: BTreeSet<ObjectKey>,
        objects: &Objects,
        options: &ParseOptions,
    ) -> BTreeMap<ObjectKey, Option<Arc<Object>>> {
        if changed.is_empty() {
            return BTreeMap::new();
        }
        let mut before: BTreeMap<_, _> =
            changed.iter().chain(self.closed.keys()).map(|key| (key.clone(), self.get(key).cloned())).collect();
        changed.iter().for_each(|key| self.measure(key, objects));
        let is_limited = options.defaults.have(NewDefault::LimitsForLargePolicies);
        let is_tight = is_limited && (self.total > MAX_RANGES || !self.closed.is_empty());
        self.closed.clear();
        let (mut ranges, mut used) = (Ranges::default(), BTreeMap::<Arc<str>, usize>::new());
        for key in if is_tight { self.by_precedence() } else { changed.into_iter().collect() } {
            let Some(Object::Policy(written)) = objects.get(&key).map(|object| &**object) else { continue };
            let used = used.entry(Arc::clone(&key.namespace)).or_default();
            *used += self.sizes.get(&key).unwrap_or(&0);
            let earlier = self.resolved.get(&key).cloned();
            let why = if is_limited && *used > MAX_OF_NAMESPACE {
                self.resolved.remove(&key);
                TOO_MANY
            } else {
                if earlier.is_none() && self.referring.contains(&key) {
                    let rules = written.iter().map(|rule| resolve_references(rule, objects, options)).collect();
                    self.resolved.insert(key.clone(), Arc::new(Object::Policy(rules)));
                }
                let Some(Object::Policy(rules)) = self.resolved.get(&key).or(objects.get(&key)).map(|it| &**it) else {
                    continue;
                };
                if !is_tight || ranges.admit(rules) {
                    continue;
                }
                NO_ROOM
            };
            before.entry(key.clone()).or_insert(earlier);
            self.closed.insert(key, Arc::new(Object::Policy(written.iter().map(|rule| close(rule, why)).collect())));
        }
        before
    }

    fn measure(&mut self, key: &ObjectKey, objects: &Objects) {
        self.total -= self.sizes.remove(key).unwrap_or(0);
        self.resolved.remove(key);
        self.referring.remove(key);
        let Some(object @ Object::Policy(rules)) = objects.get(key).map(|object| &**object) else { return };
        self.referring.extend(has_references(object).then(|| key.clone()));
        let size = prefixes(rules).count() + count_peers(rules, objects, MAX_OF_NAMESPACE);
        if size > 0 || self.referring.contains(key) {
            self.sizes.insert(key.clone(), size);
            self.total += size;
        }
    }

    fn by_precedence(&self) -> Vec<ObjectKey> {
        let mut of_namespace: BTreeMap<&str, usize> = BTreeMap::new();
        for (key, size) in self.sizes.iter().filter(|(key, _)| !key.namespace.is_empty()) {
            *of_namespace.entry(&key.namespace).or_default() += size;
        }
        let mut keys: Vec<_> = self.sizes.iter().collect();
        keys.sort_by_cached_key(|(key, size)| (of_namespace.get(&*key.namespace), &key.namespace, **size));
        keys.into_iter().map(|(key, _)| key.clone()).collect()
    }
}

/// A rule in place of one whose ranges have no room. It closes the directions in which the rule has ranges or references.
/// Nodes are not closed: they could not read the corrected policy.
fn close(rule: &Rule, what: &'static str) -> Arc<Rule> {
    let is_large = |peer: &Peer| matches!(peer, Peer::Cidr(_) | Peer::Reference(_));
    let is_for_nodes = rule.subject.requirements().iter().any(|asked| {
        (asked.key.source.as_deref(), &*asked.key.key, &asked.operator)
            == (Some(Label::RESERVED), "host", &Operator::Exists)
    }) && rule.resource.namespace.is_empty();
    let mut rule = rule.clone();
    let DefaultDeny { ingress, egress } = &mut rule.default_deny;
    for (direction, entries, denies) in
        [(Direction::Ingress, &mut rule.ingress, ingress), (Direction::Egress, &mut rule.egress, egress)]
    {
        if !entries.iter().flat_map(|entry| entry.peers.iter().flatten()).any(is_large) {
            continue;
        }
        let instead = if is_for_nodes {
            entries
                .iter_mut()
                .flat_map(|entry| &mut entry.peers)
                .for_each(|peers| peers.retain(|peer| !is_large(peer)));
            "its ranges match nothing; name fewer or wider ones"
        } else {
            (*entries, *denies) = (vec![RuleEntry { action: Action::Deny, ..RuleEntry::default() }], true);
            "it denies everything in this direction; name fewer or wider ranges"
        };
        rule.missing.insert(0, Missing { direction, path: direction.to_string(), what, instead });
    }
    Arc::new(rule)
}

fn prefixes(rules: &[Arc<Rule>]) -> impl Iterator<Item = Prefix> {
    let peers = rules.iter().flat_map(|rule| rule.peers());
    peers.filter_map(|peer| if let Peer::Cidr(peer) = peer { Some(peer.prefixes()) } else { None }).flatten()
}

// === impl Ranges ===

impl Ranges {
    /// Adds the ranges of a policy, if all of them fit.
    fn admit(&mut self, rules: &[Arc<Rule>]) -> bool {
        let new: HashSet<Prefix> = prefixes(rules).filter(|prefix| !self.all.contains(prefix)).collect();
        let mut counts = self.counts;
        new.iter().for_each(|prefix| counts[map_of(*prefix)] += 1);
        let fits =
            counts.iter().zip([MAX_RANGES, MAX_RANGES, MAX_ADDRESSES, MAX_ADDRESSES]).all(|(is, max)| *is <= max);
        if fits {
            self.all.extend(new);
            self.counts = counts;
        }
        fits
    }
}

fn map_of(prefix: Prefix) -> usize {
    2 * usize::from(prefix.is_host()) + usize::from(prefix.addr().is_ipv6())
}
