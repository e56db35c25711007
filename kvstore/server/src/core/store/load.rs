//! Exports and imports the whole store key by key, for checkpoints. Both go a key at a time, and copy no value in between.

use std::ops::ControlFlow;

use bytes::Bytes;

use super::{
    Store,
    index::Index,
    keys::{KeyId, SHARING_KEYS},
    versions::{NONE, NewVersion},
};
use crate::core::{name::Name, span::Span};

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
pub(crate) struct KeyDump<'a> {
    pub(crate) key: Name<'a>,
    pub(crate) versions: Vec<VersionDump<'a>>,
    /// The key's other versions are in the dumps before and after this one.
    pub(crate) is_part: bool,
}

/// One version of a key. For a deletion `created` and `version` are 0.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct VersionDump<'a> {
    pub(crate) revision: i64,
    pub(crate) sub: u32,
    pub(crate) created: i64,
    pub(crate) version: i64,
    pub(crate) lease: i64,
    pub(crate) value: &'a [u8],
}

/// Builds a store from sorted keys.
pub(crate) struct Loader {
    store: Store,
    ids: Vec<KeyId>,
}

// === impl Store ===

impl Store {
    /// Passes keys to `show`, until that breaks or a key has a further part. Returns where to continue.
    pub(crate) fn dump(
        &self,
        start: &DumpCursor,
        scope: DumpScope,
        mut show: impl FnMut(&KeyDump) -> ControlFlow<()>,
    ) -> Option<DumpCursor> {
        let all = Bytes::from_static(&[0]);
        let span = Span::new(if start.key.is_empty() { all.clone() } else { start.key.clone() }, all);
        let (mut stopped, mut begun) = (false, start.version);
        let mut dump = KeyDump { key: Name::whole(&[]), versions: Vec::new(), is_part: false };
        for id in self.names(&span) {
            if stopped {
                return Some(DumpCursor { key: self.name(id), version: None });
            }
            let first = begun.take().map(|version| (version, true)).or_else(|| self.measure(id, scope));
            let Some((first, is_part)) = first else { continue };
            let most_bytes = if is_part { PART_BYTES } else { usize::MAX };
            (dump.key, dump.is_part) = (self.keys.name(id), is_part);
            let rest = self.list_versions(first, scope.to_revision, most_bytes, &mut dump.versions);
            stopped = show(&dump).is_break();
            if rest.is_some() {
                return Some(DumpCursor { key: self.name(id), version: rest });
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

    /// Replaces the list. Returns the next version, if the size has ended it.
    fn list_versions<'a>(
        &'a self,
        mut number: u32,
        to_revision: i64,
        most_bytes: usize,
        list: &mut Vec<VersionDump<'a>>,
    ) -> Option<u32> {
        let mut bytes = 0;
        list.clear();
        while number != NONE && self.versions.get(number).revision <= to_revision {
            if bytes >= most_bytes {
                return Some(number);
            }
            let version = self.versions.get(number);
            let (details, value) = self.versions.contents(version);
            bytes += VERSION_BYTES + value.len();
            list.push(VersionDump {
                revision: version.revision,
                sub: version.sub,
                created: details.created,
                version: details.version,
                lease: details.lease,
                value,
            });
            number = version.newer;
        }
        None
    }
}

// === impl Loader ===

impl Loader {
    pub(crate) fn new(revision: i64, compacted: i64) -> Self {
        Self { store: Store { revision, compacted, ..Store::new() }, ids: Vec::new() }
    }

    /// Returns false, and adds nothing, if the key is out of order or has no version.
    pub(crate) fn add(&mut self, dump: &KeyDump) -> bool {
        let Self { store, ids } = self;
        let last = ids.last().map_or(Name::whole(&[]), |id| store.keys.name(*id));
        let begun = ids.last().copied().filter(|_| dump.is_part && last == dump.key);
        let Some(newest) = dump.versions.last().filter(|_| begun.is_some() || last < dump.key) else { return false };
        let id = begun.unwrap_or_else(|| {
            store.size += store.keys.cost(dump.key.len());
            let relative = ids.len().checked_sub(SHARING_KEYS).map(|at| ids[at]);
            *ids.push_mut(store.keys.insert(&dump.key.joined(), relative))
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
                value: version.value,
                older,
            };
            // Versions that no watch can ask for are not logged, except those that compaction must still free.
            let live_and_only = dump.versions.len() == 1 && !dump.is_part && version.version != 0;
            older = store.versions.insert(&new_version, version.revision >= store.compacted || !live_and_only);
            store.size += store.versions.cost(version.value.len());
        }
        store.keys.set_newest(id, older, newest.version != 0);
        true
    }

    /// `leased` is called for every live key with a lease.
    pub(crate) fn finish(self, mut leased: impl FnMut(i64, KeyId)) -> Store {
        let Self { mut store, ids } = self;
        for id in &ids {
            if let Some(newest) = store.versions.details(store.keys.newest(*id)).filter(|newest| newest.lease != 0) {
                leased(newest.lease, *id);
            }
        }
        store.index = Index::bulk(&store.keys, &ids);
        drop(ids);
        store.versions.sort_log(store.revision);
        store
    }
}
