//! Finds the selectors that could select an identity, and the identities that a selector could select.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use model::{Entity, Label, Labels, NumericIdentity, Peer, Prefix, Selector, prefix_of};

use super::{Known, SelectorId};
use crate::PeerKey;

/// The identities of pods lie between these two.
const FIRST_ALLOCATED: NumericIdentity = NumericIdentity::new(NumericIdentity::MIN_ALLOCATED);
const FIRST_LOCAL: NumericIdentity = NumericIdentity::new(1 << 24);

#[derive(Default)]
pub(super) struct Index {
    /// Only for the keys by which a selector is indexed, because most labels are in no selector.
    by_label: HashMap<Arc<str>, ByValue>,
    selectors_by_prefix: BTreeMap<Prefix, BTreeSet<SelectorId>>,
    identities_by_prefix: BTreeSet<(Prefix, NumericIdentity)>,
    /// By the key of the label that a DNS pattern gives its addresses.
    by_name: HashMap<Box<str>, SelectorId>,
    identities_by_name: BTreeSet<(Box<str>, NumericIdentity)>,
    not_for_pods: BTreeSet<SelectorId>,
    unindexed: BTreeSet<SelectorId>,
}

#[derive(Default)]
struct ByValue {
    selectors: HashMap<Arc<str>, BTreeSet<SelectorId>>,
    identities: BTreeSet<(Box<str>, NumericIdentity)>,
}

/// What all identities of a selector have in common.
enum Place<'a> {
    Label(&'a Arc<str>, &'a [Arc<str>]),
    Within(Prefix),
    Name(Cow<'a, str>),
    NotPods,
    Anywhere,
}

// === impl Index ===

impl Index {
    pub(super) fn add_selector(&mut self, id: SelectorId, key: &PeerKey, known: &BTreeMap<NumericIdentity, Known>) {
        match place(key) {
            Place::Label(key, values) => {
                let by_value = self.by_label.entry(Arc::clone(key)).or_insert_with(|| {
                    let entry = |(id, known): (&_, &Known)| Some((known.labels.value(None, key)?.into(), *id));
                    ByValue { selectors: HashMap::new(), identities: known.iter().filter_map(entry).collect() }
                });
                for value in values {
                    by_value.selectors.entry(Arc::clone(value)).or_default().insert(id);
                }
            }
            Place::Within(prefix) => drop(self.selectors_by_prefix.entry(prefix).or_default().insert(id)),
            Place::Name(name) => drop(self.by_name.insert(name.into(), id)),
            Place::NotPods => drop(self.not_for_pods.insert(id)),
            Place::Anywhere => drop(self.unindexed.insert(id)),
        }
    }

    pub(super) fn remove_selector(&mut self, id: SelectorId, key: &PeerKey) {
        let was_last = |ids: &mut BTreeSet<SelectorId>| ids.remove(&id) && ids.is_empty();
        match place(key) {
            Place::Label(key, values) => {
                let Some(by_value) = self.by_label.get_mut(key) else { return };
                for value in values {
                    if by_value.selectors.get_mut(value).is_some_and(was_last) {
                        by_value.selectors.remove(value);
                    }
                }
                if by_value.selectors.is_empty() {
                    self.by_label.remove(key);
                }
            }
            Place::Within(prefix) => {
                if self.selectors_by_prefix.get_mut(&prefix).is_some_and(was_last) {
                    self.selectors_by_prefix.remove(&prefix);
                }
            }
            Place::Name(name) => drop(self.by_name.remove(&*name)),
            Place::NotPods => drop(self.not_for_pods.remove(&id)),
            Place::Anywhere => drop(self.unindexed.remove(&id)),
        }
    }

    pub(super) fn add_identity(&mut self, id: NumericIdentity, labels: &Labels) {
        for label in labels {
            if let Some(by_value) = self.by_label.get_mut(label.key()) {
                by_value.identities.insert((label.value().into(), id));
            }
        }
        self.identities_by_name.extend(names(id, labels).map(|name| (name.into(), id)));
        self.identities_by_prefix.extend(prefix(id, labels).map(|prefix| (prefix, id)));
    }

    pub(super) fn remove_identity(&mut self, id: NumericIdentity, labels: &Labels) {
        for label in labels {
            if let Some(by_value) = self.by_label.get_mut(label.key()) {
                by_value.identities.remove(&(label.value().into(), id));
            }
        }
        for name in names(id, labels) {
            self.identities_by_name.remove(&(name.into(), id));
        }
        if let Some(prefix) = prefix(id, labels) {
            self.identities_by_prefix.remove(&(prefix, id));
        }
    }

    /// The selectors that could select an identity, each once.
    pub(super) fn selectors_for(&self, id: NumericIdentity, labels: &Labels) -> Vec<SelectorId> {
        let by_label = labels.iter().filter_map(|label| self.by_label.get(label.key())?.selectors.get(label.value()));
        let wider = prefix(id, labels).into_iter().flat_map(Prefix::widening);
        let by_prefix = wider.filter_map(|prefix| self.selectors_by_prefix.get(&prefix));
        let not_for_pods = (!id.is_allocated()).then_some(&self.not_for_pods);
        let by_name = names(id, labels).filter_map(|name| self.by_name.get(name));
        by_label
            .chain(by_prefix)
            .chain(not_for_pods)
            .chain([&self.unindexed])
            .flatten()
            .chain(by_name)
            .copied()
            .collect()
    }

    /// The identities that an indexed selector could select, each once.
    pub(super) fn identities_for(
        &self,
        key: &PeerKey,
        known: &BTreeMap<NumericIdentity, Known>,
    ) -> Vec<NumericIdentity> {
        let (lowest, highest) = (NumericIdentity::UNKNOWN, NumericIdentity::new(u32::MAX));
        match place(key) {
            Place::Label(key, values) => {
                let Some(by_value) = self.by_label.get(key) else { return Vec::new() };
                let with = |value: &str| by_value.identities.range((value.into(), lowest)..=(value.into(), highest));
                values.iter().flat_map(|value| with(value)).map(|(_, id)| *id).collect()
            }
            Place::Within(prefix) => {
                let later = self.identities_by_prefix.range((prefix, lowest)..);
                later.take_while(|(other, _)| prefix.covers(*other)).map(|(_, id)| *id).collect()
            }
            Place::Name(name) => {
                let named = self.identities_by_name.range(((*name).into(), lowest)..=((*name).into(), highest));
                named.map(|(_, id)| *id).collect()
            }
            Place::NotPods => {
                known.range(..FIRST_ALLOCATED).chain(known.range(FIRST_LOCAL..)).map(|(id, _)| *id).collect()
            }
            Place::Anywhere => known.keys().copied().collect(),
        }
    }

    /// How many identities these selectors could select, each counted for every selector. They need not be indexed. The
    /// work is that of one pass over selectors and identities.
    pub(super) fn comparisons<'a>(
        &self,
        keys: impl Iterator<Item = &'a PeerKey>,
        known: &BTreeMap<NumericIdentity, Known>,
    ) -> usize {
        let (mut by_label, mut within, mut not_pods) = (HashMap::<_, usize>::new(), HashMap::new(), None);
        let mut count = 0;
        for key in keys {
            let candidates = || self.identities_for(key, known).len();
            match place(key) {
                Place::Label(key, values) => {
                    values.iter().for_each(|value| *by_label.entry((&**key, &**value)).or_default() += 1);
                }
                Place::Within(prefix) => count += *within.entry(prefix).or_insert_with(candidates),
                Place::Name(_) => count += candidates(),
                Place::NotPods => count += *not_pods.get_or_insert_with(candidates),
                Place::Anywhere => count += known.len(),
            }
        }
        let labels = known.values().take_while(|_| !by_label.is_empty()).flat_map(|known| &known.labels);
        count + labels.filter_map(|label| by_label.get(&(label.key(), label.value()))).sum::<usize>()
    }

    #[cfg(test)]
    pub(super) fn has_selectors(&self) -> bool {
        self.by_label.len()
            + self.selectors_by_prefix.len()
            + self.not_for_pods.len()
            + self.unindexed.len()
            + self.by_name.len()
            > 0
    }
}

fn prefix(id: NumericIdentity, labels: &Labels) -> Option<Prefix> {
    if id.is_allocated() { None } else { prefix_of(labels) }
}

fn names(id: NumericIdentity, labels: &Labels) -> impl Iterator<Item = &str> {
    labels.iter().filter(move |label| !id.is_allocated() && label.source() == Label::FQDN).map(Label::key)
}

fn place(key: &PeerKey) -> Place<'_> {
    match key {
        PeerKey::Each(Peer::Endpoints(selector)) => required_label(selector).unwrap_or(Place::Anywhere),
        PeerKey::Each(Peer::Cidr(peer)) if peer.cidr.bits() > 0 => Place::Within(peer.cidr),
        PeerKey::Each(Peer::Name(pattern)) => Place::Name(Label::fqdn_key(pattern)),
        PeerKey::Each(Peer::Entity(Entity::Cluster | Entity::ClusterMesh | Entity::All))
        | PeerKey::Rest(Entity::All) => Place::Anywhere,
        PeerKey::Each(_) | PeerKey::Rest(_) => Place::NotPods,
    }
}

/// The most selective requirement that has values. Nearly every selector requires a cluster, and most a namespace.
fn required_label(selector: &Selector) -> Option<Place<'_>> {
    let is_common = |key: &str| (key == model::keys::POLICY_CLUSTER, key.starts_with("io."));
    let (key, values) = selector.required().min_by_key(|(key, values)| (is_common(&key.key), values.len()))?;
    Some(Place::Label(&key.key, values))
}
