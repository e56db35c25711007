//! Options of the log.

use crate::disk::files::SECTOR;

/// Large enough that a new segment is rare (every 45,000 puts of 256 bytes). Small because all of the last segment is
/// read at each start, and all of the first one is written before a new member answers: 64 MiB took 100 ms and 400 ms
/// for these on a small machine.
const SEGMENT_BYTES: u64 = 16 * 1024 * 1024;

/// Options of the log.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WalOptions {
    /// Capacity of a segment. A batch that needs more gets a segment of its own size.
    pub(crate) segment_bytes: u64,
    /// Which thread prepares the next segment and removes old ones.
    pub(crate) prepare: Prepare,
    /// Whether batches are synced. Without it an acknowledged write does not survive a power cut.
    pub(crate) sync: bool,
}

/// Which thread prepares the next segment when the active one is half full, and removes released ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Prepare {
    /// A separate thread, so that writes do not wait.
    Thread,
    /// The thread that syncs: for tests that count steps.
    #[cfg(test)]
    Caller,
    /// The thread that syncs, and only when a segment is needed.
    WhenNeeded,
}

// === impl WalOptions ===

impl Default for WalOptions {
    fn default() -> Self {
        Self { segment_bytes: SEGMENT_BYTES, prepare: Prepare::Thread, sync: true }
    }
}

impl WalOptions {
    /// A segment is whole sectors, and holds more than its header.
    pub(super) fn aligned(self) -> Self {
        let sector = SECTOR as u64;
        Self { segment_bytes: self.segment_bytes.max(2 * sector).next_multiple_of(sector), ..self }
    }
}
