//! Names of the keys, and the newest version of each.
//!
//! Cilium's keys begin with 30 to 60 bytes that thousands have in common, so a name is a shared prefix and a rest of its own.

use std::cmp::Ordering;

use super::{
    arena::Arena,
    bytes_slab::{BytesSlab, Flag, GRAIN, Handle},
    prefixes::{PrefixId, Prefixes},
};
use crate::core::name::{Name, after_prefix};

/// What a key counts beside its name. Members of all releases must agree on it, since the quota depends on it.
const ACCOUNTED_BYTES: u64 = 30;
const IS_LIVE: Flag = Flag::First;
/// A prefix takes about 100 bytes, so it pays only if so many keys have it.
pub(super) const SHARING_KEYS: usize = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct KeyId(pub(crate) u32);

#[derive(Debug)]
struct Row {
    prefix: PrefixId,
    rest: Handle,
    newest: u32,
}

#[derive(Debug)]
pub(crate) struct Keys {
    rows: Arena<Row>,
    prefixes: Prefixes,
    rests: BytesSlab,
}

// === impl Keys ===

impl Keys {
    pub(crate) fn new() -> Self {
        Self { rows: Arena::new(), prefixes: Prefixes::new(), rests: BytesSlab::new() }
    }

    /// Adds a key without a version. `relative` is at least [`SHARING_KEYS`] away in the order of keys, so all between have what
    /// the two have in common.
    pub(crate) fn insert(&mut self, key: &[u8], relative: Option<KeyId>) -> KeyId {
        let prefix = relative.map_or(PrefixId::EMPTY, |relative| self.choose_prefix(key, relative));
        self.prefixes.hold(prefix);
        let rest = self.rests.insert(&[], &key[self.prefixes.get(prefix).len()..]);
        KeyId(self.rows.insert(Row { prefix, rest, newest: super::versions::NONE }))
    }

    /// The shortest that lets the rest take the smallest slot, since the most keys have that.
    fn choose_prefix(&mut self, key: &[u8], relative: KeyId) -> PrefixId {
        let name = self.name(relative);
        let common = name.common_len(key);
        let wanted = key.len().saturating_sub((key.len() - common).max(1).next_multiple_of(GRAIN));
        if (wanted..=common).contains(&name.prefix.len()) {
            self.rows.get(relative.0).prefix
        } else if wanted == 0 {
            PrefixId::EMPTY
        } else {
            self.prefixes.intern(&key[..wanted])
        }
    }

    pub(crate) fn remove(&mut self, id: KeyId) {
        let row = self.rows.get(id.0);
        self.prefixes.release(row.prefix);
        self.rests.remove(row.rest);
        self.rows.remove(id.0);
    }

    pub(crate) fn name(&self, id: KeyId) -> Name<'_> {
        let row = self.rows.get(id.0);
        Name { prefix: self.prefixes.get(row.prefix), rest: self.rests.get(row.rest) }
    }

    /// Compares names with this key. Neighbours mostly have the same prefix, which it compares only once.
    pub(crate) fn compare_with<'a>(&'a self, key: &'a [u8]) -> impl FnMut(&KeyId) -> Ordering + 'a {
        let (mut prefix, mut key_rest) = (PrefixId::EMPTY, Ok(key));
        move |id| {
            let row = self.rows.get(id.0);
            if row.prefix != prefix {
                prefix = row.prefix;
                key_rest = after_prefix(self.prefixes.get(prefix), key);
            }
            key_rest.map_or_else(|order| order, |rest| self.rests.get(row.rest).cmp(rest))
        }
    }

    /// The newest version, in [`Versions`](super::versions::Versions).
    pub(crate) fn newest(&self, id: KeyId) -> u32 {
        self.rows.get(id.0).newest
    }

    /// Whether the key exists: its newest version is not a deletion.
    pub(crate) fn is_live(&self, id: KeyId) -> bool {
        self.rows.get(id.0).rest.has(IS_LIVE)
    }

    pub(crate) fn set_newest(&mut self, id: KeyId, newest: u32, live: bool) {
        let row = self.rows.get_mut(id.0);
        row.rest = row.rest.with(IS_LIVE, live);
        row.newest = newest;
    }

    /// Accounted bytes for a key of this length, including its entry in the index. What it shares does not count, since that
    /// differs between members.
    pub(crate) fn cost(&self, len: usize) -> u64 {
        self.rests.cost(len) + ACCOUNTED_BYTES
    }

    #[cfg(test)]
    pub(super) fn prefix_count(&self) -> usize {
        self.prefixes.len()
    }
}
