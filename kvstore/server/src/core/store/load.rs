//! Exports and imports the whole store key by key, for checkpoints. Export runs in slices, import at once.

use std::ops::ControlFlow;

use bytes::Bytes;

use super::{
    Store,
    index::Index,
    versions::{NONE, NewVersion},
};
use crate::core::span::Span;

/// A key and its versions, oldest first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KeyDump {
    pub(crate) key: Bytes,
    pub(crate) versions: Vec<VersionDump>,
}

/// One version of a key. For a deletion `created` and `version` are 0.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct VersionDump {
    pub(crate) revision: i64,
    pub(crate) sub: u32,
    pub(crate) created: i64,
    pub(crate) version: i64,
    pub(crate) lease: i64,
    pub(crate) value: Bytes,
}

// === impl Store ===

impl Store {
    /// Passes keys from `start` on to `show`, with all versions that existed at the revision, until `show` breaks.
    /// Returns the key to continue from.
    pub(crate) fn dump(
        &self,
        start: &Bytes,
        revision: i64,
        mut show: impl FnMut(KeyDump) -> ControlFlow<()>,
    ) -> Option<Bytes> {
        let span = Span::new(start.clone(), Bytes::from_static(&[0]));
        let mut stopped = false;
        for id in self.names(&span) {
            let key = Bytes::copy_from_slice(self.keys.name(id));
            if stopped {
                return Some(key);
            }
            let mut versions = Vec::new();
            let mut next = self.versions.at(self.keys.newest(id), revision);
            while let Some(number) = next {
                let version = self.versions.get(number);
                versions.push(VersionDump {
                    revision: version.revision,
                    sub: version.sub,
                    created: version.created,
                    version: version.version,
                    lease: version.lease,
                    value: Bytes::copy_from_slice(self.versions.value(version)),
                });
                next = (version.older != NONE).then_some(version.older);
            }
            versions.reverse();
            stopped = !versions.is_empty() && show(KeyDump { key, versions }).is_break();
        }
        None
    }

    /// Builds a store from sorted keys. `leased` is called for every live key with a lease.
    pub(crate) fn load(
        revision: i64,
        compacted: i64,
        keys: impl Iterator<Item = KeyDump>,
        mut leased: impl FnMut(i64, super::keys::KeyId),
    ) -> Self {
        let mut store = Self::new();
        (store.revision, store.compacted, store.swept) = (revision, compacted, super::NEVER);
        let mut ids = Vec::new();
        for dump in keys {
            let id = store.keys.insert(&dump.key, NONE, false);
            store.size += store.keys.cost(&dump.key);
            let mut older = NONE;
            for version in &dump.versions {
                let new_version = NewVersion {
                    revision: version.revision,
                    sub: version.sub,
                    key: id,
                    created: version.created,
                    version: version.version,
                    lease: version.lease,
                    value: &version.value,
                    older,
                };
                // Versions that no watch can ask for are not logged, except those that compaction must still free.
                let live_and_only = dump.versions.len() == 1 && version.version != 0;
                older = store.versions.insert(&new_version, version.revision >= compacted || !live_and_only);
                store.size += store.versions.cost(version.value.len());
            }
            if let Some(newest) = dump.versions.last() {
                store.keys.set_newest(id, older, newest.version != 0);
                if newest.version != 0 && newest.lease != 0 {
                    leased(newest.lease, id);
                }
            }
            ids.push(id);
        }
        store.index = Index::bulk(&store.keys, &ids);
        store.versions.sort_log();
        store
    }
}
