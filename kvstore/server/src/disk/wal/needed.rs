//! What the next start needs of the log, for the threads that look after its files while it is open.

use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;

use super::segment::SegmentName;

/// Clones share the numbers.
#[derive(Debug, Clone)]
pub(crate) struct NeededSegments(Arc<Mutex<Extent>>);

#[derive(Debug, Clone)]
pub(super) struct Extent {
    pub(super) sequences: RangeInclusive<u64>,
    /// Up to this offset, the last segment has whole batches.
    pub(super) whole_until: u64,
    /// From this offset on, it has zeros. In between, a batch is being written.
    pub(super) zeros_from: u64,
}

impl NeededSegments {
    pub(super) fn new(extent: Extent) -> Self {
        Self(Arc::new(Mutex::new(extent)))
    }

    /// A segment is added after its file exists, and taken out before that is removed.
    pub(super) fn set(&self, extent: Extent) {
        *self.0.lock() = extent;
    }

    pub(super) fn get(&self) -> Extent {
        self.0.lock().clone()
    }

    pub(super) fn contains(&self, sequence: u64) -> bool {
        self.0.lock().sequences.contains(&sequence)
    }

    pub(crate) fn is_any_missing(&self, dir: &Path) -> bool {
        let is_gone =
            |sequence| dir.join(SegmentName { sequence }.to_string()).try_exists().is_ok_and(|exists| !exists);
        // The log may have released it meanwhile.
        self.get().sequences.any(|sequence| is_gone(sequence) && self.contains(sequence))
    }
}
