//! Warns before the quota or the disk is full.

use super::{Driver, LockedCore};

impl Driver {
    /// Warns once when history is never compacted and half of the quota is used: it would grow until writes are
    /// refused.
    pub(super) fn warn_without_compaction(&mut self, locked: &LockedCore) {
        let (size, quota) = (locked.core.state().size(), locked.core.quota_bytes());
        if !self.warned && self.compaction.is_off() && size > quota / 2 {
            self.warned = true;
            tracing::warn!(
                size,
                quota,
                "half of --quota-backend-bytes is used and nothing compacts history: set --auto-compaction-retention, or compact"
            );
        }
    }

    /// Raises the NOSPACE alarm if there is no space for the next WAL segment, which is prepared when the current one
    /// is half full. From then on only requests that free space are accepted, and the rest of the segment is reserved
    /// for them. The alarm stays until an operator frees space and disarms it.
    pub(super) fn check_disk_space(&mut self, locked: &mut LockedCore) {
        let Some(error) = self.wal.take_housekeeping_failure() else { return };
        if !(error.is_full() && locked.core.is_full()) {
            let error = &error as &dyn std::error::Error;
            tracing::error!(error, "the log's next segment cannot be prepared, or old ones not removed");
        }
        if error.is_full() {
            locked.core.raise_no_space();
        }
    }
}
