//! Multi-version key-value store: keys and values at every revision since the compact revision.
//!
//! ```text
//!  Index (keys in order, counted) ─> Keys (name, newest version) ─> Versions (chains, and a log by revision)
//! ```
//! Each transaction writes one revision. Each read names the revision that it reads at. Compaction frees versions that
//! no read at or after the compact revision can see, a slice at a time.

mod arena;
mod bytes_slab;
mod changes;
mod compact;
mod details;
mod history;
mod index;
mod keys;
mod load;
mod page_counts;
mod prefixes;
mod read;
mod versions;
mod write;

#[cfg(test)]
mod tests;

use index::Index;
use keys::Keys;
use page_counts::PageCounts;
use versions::Versions;

pub(crate) use history::VersionPlace;
pub(crate) use keys::KeyId;
pub(crate) use load::{DumpCursor, DumpScope, KeyDump, Loader, PART_BYTES, VersionDump};
pub(crate) use read::{Kv, Order, Page, RevisionFilter};
pub(crate) use write::Change;

use super::{failure::Failure, span::Span};

/// No compaction yet. Not 0, because etcd accepts a compaction to revision 0.
const NEVER: i64 = -1;

#[derive(Debug)]
pub(crate) struct Store {
    keys: Keys,
    versions: Versions,
    index: Index,
    revision: i64,
    compacted: i64,
    /// Compaction has freed everything before this revision.
    swept: i64,
    /// Accounted size in bytes.
    size: u64,
    page_counts: PageCounts,
}

// === impl Store ===

impl Store {
    pub(crate) fn new() -> Self {
        Self {
            keys: Keys::new(),
            versions: Versions::new(),
            index: Index::new(),
            revision: 1,
            compacted: NEVER,
            swept: NEVER,
            size: 0,
            page_counts: PageCounts::default(),
        }
    }

    pub(crate) fn revision(&self) -> i64 {
        self.revision
    }

    /// The compact revision, the oldest that can be read; [`NEVER`] before the first compaction.
    pub(crate) fn compacted(&self) -> i64 {
        self.compacted
    }

    /// Accounted size in bytes: keys, values, history and index.
    pub(crate) fn size(&self) -> u64 {
        self.size
    }

    /// Number of keys with any version, including deleted keys.
    pub(crate) fn all_key_count(&self) -> u64 {
        self.index.from(&self.keys, &[]).count() as u64
    }

    /// Increases the revision of a restored store. Returns false if it would be too large.
    pub(crate) fn bump(&mut self, by: i64, mark_compacted: bool) -> bool {
        let Some(revision) = self.revision.checked_add(by).filter(|revision| *revision < i64::MAX / 2) else {
            return false;
        };
        self.revision = revision;
        if mark_compacted {
            self.compacted = revision;
        }
        true
    }

    pub(crate) fn key_count(&self) -> u64 {
        self.index.live(&self.keys)
    }

    /// The revision to read at, for a request that names the revision `asked`.
    ///
    /// # Errors
    /// When the revision is in the future or compacted.
    pub(crate) fn reads_at(&self, asked: i64, current: i64) -> Result<i64, Failure> {
        if asked > current {
            return Err(Failure::FutureRevision);
        }
        let revision = if asked <= 0 { current } else { asked };
        if revision < self.compacted { Err(Failure::Compacted) } else { Ok(revision) }
    }

    fn names<'a>(&'a self, span: &'a Span) -> impl Iterator<Item = KeyId> + 'a {
        self.index.from(&self.keys, span.start()).take_while(|id| span.reaches_name(self.keys.name(*id)))
    }
}
