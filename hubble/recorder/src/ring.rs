//! The latest items of a stream, each with its number.
//!
//! A clone is a snapshot that shares the items. Readers work on snapshots, so they never hold up the writer, and the writer never
//! overwrites what they are reading.

use std::collections::VecDeque;
use std::sync::Arc;

/// The first push after a snapshot copies up to this many pointers, and a snapshot one pointer for so many items.
const CHUNK: usize = 128;

pub(crate) struct Ring<T> {
    /// All but the last are full.
    chunks: VecDeque<Arc<Vec<Arc<T>>>>,
    /// The number of the first item in `chunks`.
    start: u64,
    end: u64,
    capacity: u64,
}

impl<T> Clone for Ring<T> {
    fn clone(&self) -> Self {
        Self { chunks: self.chunks.clone(), ..*self }
    }
}

impl<T> Ring<T> {
    pub(crate) fn new(capacity: u32) -> Self {
        Self { chunks: VecDeque::new(), start: 0, end: 0, capacity: capacity.into() }
    }

    pub(crate) fn push(&mut self, item: Arc<T>) {
        match self.chunks.back_mut().filter(|last| last.len() < CHUNK) {
            Some(last) => Arc::make_mut(last).push(item),
            None => self.chunks.push_back(Arc::new(vec![item])),
        }
        self.end += 1;
        if self.first() - self.start >= CHUNK as u64 {
            self.chunks.pop_front();
            self.start += CHUNK as u64;
        }
    }

    /// The number of the oldest item.
    pub(crate) fn first(&self) -> u64 {
        self.end.saturating_sub(self.capacity)
    }

    /// The number that the next item gets.
    pub(crate) fn end(&self) -> u64 {
        self.end
    }

    pub(crate) fn capacity(&self) -> u64 {
        self.capacity
    }

    /// The items from this number on that are still there.
    pub(crate) fn from(&self, number: u64) -> impl DoubleEndedIterator<Item = &Arc<T>> {
        (number.max(self.first())..self.end).map(|number| {
            let at = (number - self.start) as usize;
            &self.chunks[at / CHUNK][at % CHUNK]
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_has_the_latest_items_and_a_snapshot_keeps_its_own() {
        for capacity in [1, 127, 128, 129, 300] {
            let (mut ring, mut snapshots) = (Ring::new(capacity), Vec::new());
            for number in 0..700_u64 {
                snapshots.push(ring.clone());
                ring.push(Arc::new(number));
                assert!(ring.chunks.len() <= capacity as usize / CHUNK + 2);
            }
            for (end, snapshot) in (0_u64..).zip(&snapshots) {
                assert!(snapshot.from(0).map(|item| **item).eq(end.saturating_sub(capacity.into())..end));
            }
        }
    }
}
