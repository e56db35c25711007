//! For each identity, the selectors in use that select it.
//!
//! A changed identity is compared only with the selectors that the [`Index`] finds for its labels, and a new selector
//! only with the identities that it finds for the selector. The identities of a selector are not stored: they are needed
//! only when a rule changes.

mod index;

use std::collections::{BTreeMap, BTreeSet};

use model::{Aggregates, Labels, NumericIdentity};

use self::index::Index;
use crate::PeerKey;

/// The number of a selector in use. Another selector may get it after this one's last user is gone.
pub(crate) type SelectorId = u32;

/// The selectors in use and the known identities.
pub struct SelectorCache {
    aggregates: Aggregates,
    identities: BTreeMap<NumericIdentity, Known>,
    ids: BTreeMap<PeerKey, SelectorId>,
    selectors: Vec<InUse>,
    free: Vec<SelectorId>,
    index: Index,
    /// Comparisons for changed identities since [`Self::has_compared`] was last true.
    compared: usize,
}

struct Known {
    labels: Labels,
    /// Sorted.
    selected_by: Vec<SelectorId>,
}

struct InUse {
    key: PeerKey,
    /// The policy sets that use it.
    users: BTreeSet<NumericIdentity>,
}

// === impl SelectorCache ===

impl SelectorCache {
    pub(crate) fn new(aggregates: Aggregates) -> Self {
        let (identities, ids, selectors, free, index) = Default::default();
        Self { aggregates, identities, ids, selectors, free, index, compared: 0 }
    }

    /// Adds a set to the users of a selector.
    pub(crate) fn acquire(&mut self, key: PeerKey, user: NumericIdentity) -> SelectorId {
        let id = self.ids.get(&key).copied().unwrap_or_else(|| self.add(key));
        self.selectors[id as usize].users.insert(user);
        id
    }

    /// Removes a user of a selector. The selector is removed with its last user.
    pub(crate) fn release(&mut self, id: SelectorId, user: NumericIdentity) {
        let users = &mut self.selectors[id as usize].users;
        if !users.remove(&user) || !users.is_empty() {
            return;
        }
        for member in self.members(id) {
            if let Some(known) = self.identities.get_mut(&member)
                && let Ok(at) = known.selected_by.binary_search(&id)
            {
                known.selected_by.remove(at);
            }
        }
        let key = &self.selectors[id as usize].key;
        self.index.remove_selector(id, key);
        self.ids.remove(key);
        self.free.push(id);
    }

    /// Sets the labels of an identity. Returns the selectors that selected it before; `None` if nothing has changed.
    pub(crate) fn upsert(&mut self, id: NumericIdentity, labels: Labels) -> Option<Vec<SelectorId>> {
        if id.is_aggregate() || self.labels(id) == Some(&labels) {
            return None;
        }
        let before = self.remove(id);
        let mut selected_by = self.index.selectors_for(id, &labels);
        self.compared += selected_by.len();
        selected_by.retain(|selector| self.selectors[*selector as usize].key.selects(id, &labels, self.aggregates));
        selected_by.sort_unstable();
        selected_by.shrink_to_fit();
        self.index.add_identity(id, &labels);
        self.identities.insert(id, Known { labels, selected_by });
        Some(before)
    }

    /// Removes an identity; returns the selectors that selected it.
    pub(crate) fn remove(&mut self, id: NumericIdentity) -> Vec<SelectorId> {
        let Some(known) = self.identities.remove(&id) else { return Vec::new() };
        self.index.remove_identity(id, &known.labels);
        known.selected_by
    }

    /// The labels of an identity.
    pub fn labels(&self, id: NumericIdentity) -> Option<&Labels> {
        self.identities.get(&id).map(|known| &known.labels)
    }

    /// The selectors that select an identity, sorted.
    pub(crate) fn selected_by(&self, id: NumericIdentity) -> &[SelectorId] {
        self.identities.get(&id).map_or(&[], |known| &known.selected_by)
    }

    /// The identities that a selector selects.
    pub(crate) fn members(&self, id: SelectorId) -> Vec<NumericIdentity> {
        let mut members = self.index.identities_for(&self.selectors[id as usize].key, &self.identities);
        members.retain(|member| self.selected_by(*member).binary_search(&id).is_ok());
        members
    }

    pub(crate) fn key(&self, id: SelectorId) -> &PeerKey {
        &self.selectors[id as usize].key
    }

    /// The number of identities.
    pub(crate) fn identities(&self) -> usize {
        self.identities.len()
    }

    /// Whether these selectors must be compared with identities more than `limit` times. None is compared for that.
    pub(crate) fn exceeds<'a>(&self, keys: impl ExactSizeIterator<Item = &'a PeerKey>, limit: usize) -> bool {
        keys.len().saturating_mul(self.identities.len()) > limit
            && self.index.comparisons(keys, &self.identities) > limit
    }

    /// Whether changed identities have needed this many comparisons since it was last true.
    pub(crate) fn has_compared(&mut self, count: usize) -> bool {
        let has = self.compared > count;
        if has {
            self.compared = 0;
        }
        has
    }

    pub(crate) fn users(&self, id: SelectorId) -> impl Iterator<Item = NumericIdentity> {
        self.selectors[id as usize].users.iter().copied()
    }

    /// All selectors in use, each with its number of users and its identities.
    pub fn selectors(&self) -> impl Iterator<Item = (&PeerKey, usize, Vec<NumericIdentity>)> {
        self.ids.iter().map(|(key, id)| (key, self.selectors[*id as usize].users.len(), self.members(*id)))
    }

    fn add(&mut self, key: PeerKey) -> SelectorId {
        let in_use = InUse { key: key.clone(), users: BTreeSet::new() };
        let id = self.free.pop().unwrap_or(self.selectors.len() as SelectorId);
        match self.selectors.get_mut(id as usize) {
            Some(slot) => *slot = in_use,
            None => self.selectors.push(in_use),
        }
        self.index.add_selector(id, &key, &self.identities);
        for candidate in self.index.identities_for(&key, &self.identities) {
            if let Some(known) = self.identities.get_mut(&candidate)
                && key.selects(candidate, &known.labels, self.aggregates)
                && let Err(at) = known.selected_by.binary_search(&id)
            {
                known.selected_by.insert(at, id);
            }
        }
        self.ids.insert(key, id);
        id
    }
}

#[cfg(test)]
mod tests;
