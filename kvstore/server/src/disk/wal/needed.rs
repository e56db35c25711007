//! Which segments the next start needs, for a thread that looks whether somebody has deleted one.

use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;

use super::segment::SegmentName;

/// Clones share the numbers.
#[derive(Debug, Clone)]
pub(crate) struct NeededSegments(Arc<Mutex<RangeInclusive<u64>>>);

impl NeededSegments {
    pub(super) fn new(sequences: RangeInclusive<u64>) -> Self {
        Self(Arc::new(Mutex::new(sequences)))
    }

    /// A segment is added after its file exists, and taken out before that is removed.
    pub(super) fn set(&self, sequences: RangeInclusive<u64>) {
        *self.0.lock() = sequences;
    }

    pub(crate) fn is_any_missing(&self, dir: &Path) -> bool {
        let is_gone =
            |sequence| dir.join(SegmentName { sequence }.to_string()).try_exists().is_ok_and(|exists| !exists);
        let mut sequences = self.0.lock().clone();
        // The log may have released it meanwhile.
        sequences.any(|sequence| is_gone(sequence) && self.0.lock().contains(&sequence))
    }
}
