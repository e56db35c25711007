//! All versions that a read or a watch may still need, and the log of changes in the order of writes.

use std::{cmp::Reverse, collections::VecDeque};

use super::{
    arena::Arena,
    bytes_slab::{BytesSlab, Flag, Handle},
    details::{self, Details},
    keys::KeyId,
};

/// The end of a chain of versions.
pub(crate) const NONE: u32 = u32::MAX;
/// What a version counts beside its value. Members of all releases must agree on it, since the quota depends on it.
const ACCOUNTED_BYTES: u64 = 80;
/// Changes at the end of the log that a search looks at first.
const RECENT: usize = 32;
const IS_DELETE: Flag = Flag::First;
/// Its [`Details`] stand before the value.
const HAS_DETAILS: Flag = Flag::Second;

/// One write of a key. A key is written at most once per revision.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Version {
    pub(crate) revision: i64,
    /// Position among the changes of its revision.
    pub(crate) sub: u32,
    pub(crate) key: KeyId,
    value: Handle,
    pub(crate) older: u32,
    pub(crate) newer: u32,
}

/// The data of a version to insert.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NewVersion<'a> {
    pub(crate) revision: i64,
    pub(crate) sub: u32,
    pub(crate) key: KeyId,
    pub(crate) created: i64,
    pub(crate) version: i64,
    pub(crate) lease: i64,
    pub(crate) value: &'a [u8],
    pub(crate) older: u32,
}

#[derive(Debug)]
pub(crate) struct Versions {
    rows: Arena<Version>,
    values: BytesSlab,
    /// The version of each change since the compact revision.
    log: VecDeque<u32>,
}

// === impl Version ===

impl Version {
    pub(crate) fn is_delete(&self) -> bool {
        self.value.has(IS_DELETE)
    }
}

// === impl Versions ===

impl Versions {
    pub(crate) fn new() -> Self {
        Self { rows: Arena::new(), values: BytesSlab::new(), log: VecDeque::new() }
    }

    /// Adds a version after `older`. `logged`: add it to the log, for watches.
    pub(crate) fn insert(&mut self, new_version: &NewVersion, logged: bool) -> u32 {
        let NewVersion { revision, created, version, lease, .. } = *new_version;
        let (details, is_delete) = (Details { created, version, lease }, version == 0);
        let has_details = details != Details::implied(revision, is_delete);
        let mut buffer = [0; details::MAX_BYTES];
        let head = if has_details { details.encode(revision, &mut buffer) } else { &[] };
        let value =
            self.values.insert(head, new_version.value).with(IS_DELETE, is_delete).with(HAS_DETAILS, has_details);
        let number = self.rows.insert(Version {
            revision,
            sub: new_version.sub,
            key: new_version.key,
            value,
            older: new_version.older,
            newer: NONE,
        });
        if new_version.older != NONE {
            self.rows.get_mut(new_version.older).newer = number;
        }
        if logged {
            self.log.push_back(number);
        }
        number
    }

    pub(crate) fn get(&self, number: u32) -> &Version {
        self.rows.get(number)
    }

    /// Its details and its value.
    pub(crate) fn contents(&self, version: &Version) -> (Details, &[u8]) {
        let piece = self.values.get(version.value);
        if version.value.has(HAS_DETAILS) {
            Details::decode(version.revision, piece)
        } else {
            (Details::implied(version.revision, version.is_delete()), piece)
        }
    }

    /// `None` for a deletion, and for [`NONE`].
    pub(crate) fn details(&self, number: u32) -> Option<Details> {
        let version = (number != NONE).then(|| self.get(number))?;
        (!version.is_delete()).then(|| self.contents(version).0)
    }

    /// Removes a version from its chain.
    pub(crate) fn remove(&mut self, number: u32) -> Version {
        let version = *self.rows.get(number);
        self.values.remove(version.value);
        self.rows.remove(number);
        if version.older != NONE {
            self.rows.get_mut(version.older).newer = version.newer;
        }
        if version.newer != NONE {
            self.rows.get_mut(version.newer).older = version.older;
        }
        version
    }

    /// The newest version at the revision, searching from `number` back.
    pub(crate) fn at(&self, mut number: u32, revision: i64) -> Option<u32> {
        while number != NONE {
            let version = self.rows.get(number);
            if version.revision <= revision {
                return Some(number);
            }
            number = version.older;
        }
        None
    }

    /// Changes since a revision, inclusive, in order.
    pub(crate) fn since(&self, revision: i64) -> impl DoubleEndedIterator<Item = u32> + ExactSizeIterator + '_ {
        self.log.range(self.logged_before(revision)..).copied()
    }

    pub(crate) fn logged_before(&self, revision: i64) -> usize {
        // Watches mostly ask for the last few changes, whose rows are still in the processor's cache.
        let is_before = |number: &u32| self.rows.get(*number).revision < revision;
        let recent = self.log.iter().rev().take(RECENT).position(is_before);
        recent.map_or_else(|| self.log.partition_point(is_before), |later| self.log.len() - later)
    }

    pub(crate) fn oldest_logged(&self) -> Option<(i64, u32)> {
        self.log.front().map(|number| (self.rows.get(*number).revision, *number))
    }

    pub(crate) fn forget_oldest(&mut self) {
        self.log.pop_front();
    }

    /// Sorts the log after an import, which adds versions in key order.
    pub(crate) fn sort_log(&mut self, last_revision: i64) {
        let (rows, log) = (&self.rows, self.log.make_contiguous());
        // The first pass needs a third of the memory that revision and position would take.
        let age =
            |number: &u32| last_revision.saturating_sub(rows.get(*number).revision).clamp(0, u32::MAX.into()) as u32;
        log.sort_by_cached_key(|number| Reverse(age(number)));
        for equals in log.chunk_by_mut(|a, b| age(a) == age(b)) {
            equals.sort_by_key(|number| (rows.get(*number).revision, rows.get(*number).sub));
        }
    }

    /// Accounted bytes of a version with a value of this length.
    pub(crate) fn cost(&self, value: usize) -> u64 {
        self.values.cost(value) + ACCOUNTED_BYTES
    }
}
