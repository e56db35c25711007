//! Exports and imports the whole store key by key, for checkpoints. Export runs in slices, import at once.

use std::ops::ControlFlow;

use bytes::Bytes;

use super::{
    Store,
    index::Index,
    keys::KeyId,
    versions::{NONE, NewVersion},
};
use crate::core::span::Span;

/// The size at which a part of a key's versions ends.
pub(crate) const PART_BYTES: usize = 256 << 10;
/// What a version counts beside its value.
const VERSION_BYTES: usize = 32;

/// Which versions are exported.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DumpScope {
    /// Of the versions up to this revision only the last.
    pub(crate) from_revision: i64,
    pub(crate) to_revision: i64,
    /// A key whose versions have more bytes comes in parts.
    pub(crate) whole_bytes: usize,
}

/// Where an export goes on. The default is its beginning.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct DumpCursor {
    key: Bytes,
    /// The first version of the key's next part. It must not be freed meanwhile.
    version: Option<u32>,
}

/// A key and its versions, oldest first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KeyDump {
    pub(crate) key: Bytes,
    pub(crate) versions: Vec<VersionDump>,
    /// The key's other versions are in the dumps before and after this one.
    pub(crate) is_part: bool,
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
    /// Passes keys to `show`, until that breaks or a key has a further part. Returns where to continue.
    pub(crate) fn dump(
        &self,
        start: &DumpCursor,
        scope: DumpScope,
        mut show: impl FnMut(KeyDump) -> ControlFlow<()>,
    ) -> Option<DumpCursor> {
        let all = Bytes::from_static(&[0]);
        let span = Span::new(if start.key.is_empty() { all.clone() } else { start.key.clone() }, all);
        let (mut stopped, mut begun) = (false, start.version);
        for id in self.names(&span) {
            let key = Bytes::copy_from_slice(self.keys.name(id));
            if stopped {
                return Some(DumpCursor { key, version: None });
            }
            let first = begun.take().map(|version| (version, true)).or_else(|| self.measure(id, scope));
            let Some((first, is_part)) = first else { continue };
            let most_bytes = if is_part { PART_BYTES } else { usize::MAX };
            let (versions, rest) = self.copy_versions(first, scope.to_revision, most_bytes);
            stopped = show(KeyDump { key: key.clone(), versions, is_part }).is_break();
            if rest.is_some() {
                return Some(DumpCursor { key, version: rest });
            }
        }
        None
    }

    /// The key's oldest version within the scope, and whether it comes in parts.
    fn measure(&self, id: KeyId, scope: DumpScope) -> Option<(u32, bool)> {
        let (mut number, mut bytes) = (self.versions.at(self.keys.newest(id), scope.to_revision)?, 0);
        loop {
            let version = self.versions.get(number);
            let (_, value) = self.versions.contents(version);
            bytes += VERSION_BYTES + value.len();
            if version.older == NONE || version.revision <= scope.from_revision {
                return Some((number, bytes > scope.whole_bytes));
            }
            number = version.older;
        }
    }

    /// Also returns the next version, if the size has ended the copy.
    fn copy_versions(&self, mut number: u32, to_revision: i64, most_bytes: usize) -> (Vec<VersionDump>, Option<u32>) {
        let (mut copies, mut bytes) = (Vec::new(), 0);
        while number != NONE && self.versions.get(number).revision <= to_revision {
            if bytes >= most_bytes {
                return (copies, Some(number));
            }
            let version = self.versions.get(number);
            let (details, value) = self.versions.contents(version);
            bytes += VERSION_BYTES + value.len();
            copies.push(VersionDump {
                revision: version.revision,
                sub: version.sub,
                created: details.created,
                version: details.version,
                lease: details.lease,
                value: Bytes::copy_from_slice(value),
            });
            number = version.newer;
        }
        (copies, None)
    }

    /// Builds a store from sorted keys. `leased` is called for every live key with a lease.
    pub(crate) fn load(
        revision: i64,
        compacted: i64,
        keys: impl Iterator<Item = KeyDump>,
        mut leased: impl FnMut(i64, KeyId),
    ) -> Self {
        let mut store = Self::new();
        (store.revision, store.compacted, store.swept) = (revision, compacted, super::NEVER);
        let mut ids: Vec<KeyId> = Vec::new();
        for dump in keys {
            let begun = ids.last().copied().filter(|id| dump.is_part && store.keys.name(*id) == dump.key);
            let id = begun.unwrap_or_else(|| {
                store.size += store.keys.cost(&dump.key);
                store.keys.insert(&dump.key, NONE, false)
            });
            let mut older = store.keys.newest(id);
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
                let live_and_only = dump.versions.len() == 1 && !dump.is_part && version.version != 0;
                older = store.versions.insert(&new_version, version.revision >= compacted || !live_and_only);
                store.size += store.versions.cost(version.value.len());
            }
            if let Some(newest) = dump.versions.last() {
                store.keys.set_newest(id, older, newest.version != 0);
            }
            if begun.is_none() {
                ids.push(id);
            }
        }
        for id in &ids {
            if let Some(newest) = store.versions.details(store.keys.newest(*id)).filter(|newest| newest.lease != 0) {
                leased(newest.lease, *id);
            }
        }
        store.index = Index::bulk(&store.keys, &ids);
        store.versions.sort_log();
        store
    }
}
