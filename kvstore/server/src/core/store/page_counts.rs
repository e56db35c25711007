//! How many keys a paged list has left.
//!
//! Each page reports that number, at the revision of the first page. To count anew takes a pass over all changes since then. So
//! a slow list would cost more with each page, and make the other lists slower still.

use std::{collections::HashMap, ops::ControlFlow};

use bytes::Bytes;
use parking_lot::Mutex;

use super::{Page, Store};
use crate::core::span::Span;

/// All are forgotten at this number. A list then counts once more.
const MAX_ENTRIES: usize = 16_384;
/// Longer keys are not remembered.
const MAX_KEY_BYTES: usize = 512;

/// By revision, first key, and end of the range.
#[derive(Debug, Default)]
pub(super) struct PageCounts(Mutex<HashMap<Rest, i64>>);

type Rest = (i64, Vec<u8>, Vec<u8>);

impl Store {
    /// Notes that a range has so many keys from its key `first` on.
    pub(crate) fn note_rest(&self, revision: i64, first: &[u8], end: &[u8], count: i64) {
        let mut counts = self.page_counts.0.lock();
        if counts.len() >= MAX_ENTRIES {
            counts.clear();
        }
        if first.len().max(end.len()) <= MAX_KEY_BYTES {
            counts.insert((revision, first.to_vec(), end.to_vec()), count);
        }
    }

    /// The same as [`count`](Self::count), but quick for the rest of a list that was noted.
    pub(crate) fn count_rest(&self, revision: i64, start: Bytes, end: Bytes) -> i64 {
        let span = Span::new(start, end.clone());
        let noted = || match self.each(&span, revision, |_| ControlFlow::Break(())) {
            Page::Next(first) => self.page_counts.0.lock().get(&(revision, first.to_vec(), end.to_vec())).copied(),
            Page::Done => None,
        };
        (revision < self.revision).then(noted).flatten().unwrap_or_else(|| self.count(&span, revision))
    }
}
