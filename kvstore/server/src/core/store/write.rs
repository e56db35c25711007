//! Writes keys. All changes of a transaction have the same revision, and a position within it.

use bytes::Bytes;

use super::{
    Store,
    keys::KeyId,
    versions::{NONE, NewVersion},
};
use crate::core::span::Span;

/// How a change affected the lease of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Change {
    pub(crate) key: KeyId,
    pub(crate) lease_before: i64,
    pub(crate) lease_after: i64,
}

// === impl Store ===

impl Store {
    /// Writes a key at the next revision; `sub` is its position there.
    pub(crate) fn put(&mut self, key: &[u8], value: &[u8], lease: i64, sub: u32) -> Change {
        let revision = self.revision + 1;
        let known = self.index.find(&self.keys, key);
        let (id, older) = match known {
            Ok(id) => (id, self.keys.newest(id)),
            Err(relative) => (self.keys.insert(key, relative), NONE),
        };
        let before = self.versions.details(older);
        let (created, version) = before.map_or((revision, 1), |before| (before.created, before.version + 1));
        let number =
            self.versions.insert(&NewVersion { revision, sub, key: id, created, version, lease, value, older }, true);
        self.keys.set_newest(id, number, true);
        match known {
            Err(_) => {
                self.index.insert(&self.keys, id, key);
                self.size += self.keys.cost(key.len());
            }
            Ok(_) if before.is_none() => self.index.recount(key, true),
            Ok(_) => {}
        }
        self.size += self.versions.cost(value.len());
        Change { key: id, lease_before: before.map_or(0, |before| before.lease), lease_after: lease }
    }

    /// Deletes the keys of a range; `sub` is the position of the first deletion.
    pub(crate) fn delete(&mut self, span: &Span, mut sub: u32) -> Vec<Change> {
        let gone: Vec<KeyId> = match span.one() {
            Some(key) => self.index.find(&self.keys, key).into_iter().filter(|id| self.keys.is_live(*id)).collect(),
            None => self.names(span).filter(|id| self.keys.is_live(*id)).collect(),
        };
        let (revision, mut buffer) = (self.revision + 1, Vec::new());
        gone.into_iter()
            .map(|id| {
                let older = self.keys.newest(id);
                let lease_before = self.versions.details(older).map_or(0, |before| before.lease);
                let new_version =
                    NewVersion { revision, sub, key: id, created: 0, version: 0, lease: 0, value: &[], older };
                let number = self.versions.insert(&new_version, true);
                sub += 1;
                self.keys.set_newest(id, number, false);
                self.index.recount(self.keys.name(id).joined_in(&mut buffer), false);
                self.size += self.versions.cost(0);
                Change { key: id, lease_before, lease_after: 0 }
            })
            .collect()
    }

    /// Ends a transaction: its revision becomes the current one.
    pub(crate) fn commit(&mut self) {
        self.revision += 1;
    }

    pub(crate) fn name(&self, id: KeyId) -> Bytes {
        self.keys.name(id).to_vec().into()
    }
}
