//! Converts the store to and from etcd's layout, which has all versions in the order of writes. Export has two steps,
//! while freeing is paused: list the versions key by key, then, once the list is sorted, read each. Import adds them
//! one by one.

use bytes::{Bytes, BytesMut};

use super::{
    Change, NEVER, Store,
    read::Kv,
    versions::{NONE, NewVersion, Version},
};
use crate::{core::span::Span, pb::mvccpb::KeyValue};

/// Reference to a version. Valid while freeing is paused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct VersionPlace {
    pub(crate) revision: i64,
    pub(crate) sub: u32,
    pub(crate) deleted: bool,
    /// Length of its [`record`](Store::record).
    pub(crate) len: u32,
    number: u32,
}

// === impl Store ===

impl Store {
    /// Lists the versions of up to `keys` keys from `start` on that can be read or watched at `revision`, given the
    /// compact revision `compacted`. Returns the key to continue from.
    pub(crate) fn places(
        &self,
        start: &Bytes,
        (compacted, revision): (i64, i64),
        keys: usize,
        into: &mut Vec<VersionPlace>,
    ) -> Option<Bytes> {
        let span = Span::new(start.clone(), Bytes::from_static(&[0]));
        for (count, id) in self.names(&span).enumerate() {
            if count == keys {
                return Some(self.name(id));
            }
            let mut next = self.versions.at(self.keys.newest(id), revision);
            while let Some(number) = next {
                let version = self.versions.get(number);
                // A deletion at the compact revision itself is kept for a watch that starts there.
                if !version.is_delete() || version.revision >= compacted {
                    let len = self.recorded(version).encoded_len() as u32;
                    let (deleted, Version { revision, sub, .. }) = (version.is_delete(), *version);
                    into.push(VersionPlace { revision, sub, deleted, len, number });
                }
                let is_last = version.revision <= compacted || version.older == NONE;
                next = (!is_last).then_some(version.older);
            }
        }
        None
    }

    /// Encodes a version as etcd stores it: a `KeyValue`; for a deletion with the key only.
    pub(crate) fn record(&self, place: &VersionPlace, buf: &mut BytesMut) {
        self.recorded(self.versions.get(place.number)).put_fields(buf);
    }

    fn recorded<'a>(&'a self, version: &'a Version) -> Kv<'a> {
        let kv = self.kv(version);
        if version.is_delete() { Kv { created: 0, modified: 0, version: 0, lease: 0, ..kv } } else { kv }
    }

    /// Adds a version after all others. Version 0 means a deletion.
    pub(crate) fn restore_version(&mut self, revision: i64, sub: u32, kv: &KeyValue) -> Change {
        let known = self.index.find(&self.keys, &kv.key);
        let (id, older) = match known {
            Ok(id) => (id, self.keys.newest(id)),
            Err(relative) => (self.keys.insert(&kv.key, relative), NONE),
        };
        let before = self.versions.details(older);
        let (created, version, lease) = (kv.create_revision, kv.version, kv.lease);
        let new_version = NewVersion { revision, sub, key: id, created, version, lease, value: &kv.value, older };
        let number = self.versions.insert(&new_version, true);
        let lives = version != 0;
        self.keys.set_newest(id, number, lives);
        if known.is_err() {
            self.index.insert(&self.keys, id, &kv.key);
            self.size += self.keys.cost(kv.key.len());
        } else if before.is_some() != lives {
            self.index.recount(&kv.key, lives);
        }
        self.size += self.versions.cost(kv.value.len());
        self.revision = revision;
        Change { key: id, lease_before: before.map_or(0, |before| before.lease), lease_after: lease }
    }

    /// Ends an import: frees what compaction allows. The revision becomes at least the compact revision, whose last
    /// change may be gone.
    pub(crate) fn finish_restore(&mut self, revision: i64, compacted: Option<i64>) {
        self.revision = self.revision.max(revision).max(compacted.unwrap_or(0));
        (self.compacted, self.swept) = (compacted.unwrap_or(NEVER), NEVER);
        self.sweep(usize::MAX);
    }
}
