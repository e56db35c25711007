//! Compaction. Revisions before the compact revision cannot be read from then on. What only such reads could see is
//! freed afterwards in slices, so that no write waits for it.
//!
//! Changes at the compact revision itself stay in the log, including deletions, because a watch may start there.

use super::Store;
use crate::core::failure::Failure;

// === impl Store ===

impl Store {
    /// Sets the compact revision.
    ///
    /// # Errors
    /// When this revision is already compacted, or in the future.
    pub(crate) fn compact(&mut self, revision: i64) -> Result<(), Failure> {
        if revision <= self.compacted {
            return Err(Failure::Compacted);
        }
        if revision > self.revision {
            return Err(Failure::FutureRevision);
        }
        self.compacted = revision;
        Ok(())
    }

    /// Whether everything that compaction allows is freed.
    pub(crate) fn is_swept(&self) -> bool {
        self.swept == self.compacted
    }

    /// An estimate of what is still to be freed.
    pub(crate) fn unswept_bytes(&self) -> u64 {
        if self.is_swept() {
            return 0;
        }
        let waiting = self.versions.logged_before(self.compacted) as u64;
        waiting * self.versions.cost(0)
    }

    /// Frees what compaction allows, at most this many changes. Returns true when done.
    pub(crate) fn sweep(&mut self, mut changes: usize) -> bool {
        while let Some((revision, number)) = self.versions.oldest_logged() {
            if revision > self.compacted || (revision == self.compacted && self.swept == revision) {
                break;
            }
            if changes == 0 {
                return false;
            }
            changes -= 1;
            if revision == self.compacted {
                // These stay in the log until the next compaction. Only the versions that they replaced are freed.
                self.sweep_at_compacted();
                break;
            }
            self.forget_older(number);
            let version = *self.versions.get(number);
            if version.is_delete() {
                self.drop_version(number);
                if version.newer == super::versions::NONE {
                    self.index.remove(&self.keys, version.key);
                    self.size = self.size.saturating_sub(self.keys.cost(self.keys.name(version.key).len()));
                    self.keys.remove(version.key);
                }
            }
            self.versions.forget_oldest();
        }
        self.swept = self.compacted;
        true
    }

    fn sweep_at_compacted(&mut self) {
        let at: Vec<u32> = self
            .versions
            .since(self.compacted)
            .take_while(|number| self.versions.get(*number).revision == self.compacted)
            .collect();
        at.into_iter().for_each(|number| self.forget_older(number));
    }

    /// Frees the previous version if it is older than the compact revision, because no read can see it.
    fn forget_older(&mut self, number: u32) {
        let older = self.versions.get(number).older;
        if older != super::versions::NONE && self.versions.get(older).revision < self.compacted {
            self.drop_version(older);
        }
    }

    fn drop_version(&mut self, number: u32) {
        let (_, value) = self.versions.contents(self.versions.get(number));
        self.size = self.size.saturating_sub(self.versions.cost(value.len()));
        self.versions.remove(number);
    }
}
