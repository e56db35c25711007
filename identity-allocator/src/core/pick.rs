//! Chooses a number for labels that have none.
//!
//! The end of the range is spare: its numbers are given out last. While a restored store has a reservation they are given out
//! first, because pods of a node that is away may have any of the others.

use std::ops::Range;

use model::{Labels, NumericIdentity};

use super::Core;

/// One in so many numbers is spare.
const SPARE_SHARE: u64 = 16;

// === impl Core ===

impl Core {
    /// Returns a number that the store does not have, or `None` if all are in use. The first choice depends only on the
    /// labels, so nodes that allocate for the same labels at the same time choose the same number, and all of them
    /// succeed (see `txn.rs`). After a failure, the choice is random, because the first number may have been deleted
    /// recently.
    pub(super) fn pick(&mut self, labels: &Labels, failures: u32) -> Option<NumericIdentity> {
        if self.exhausted {
            return None;
        }
        let draw = if failures == 0 { hash(labels) } else { self.random() };
        let first = *self.range.start();
        let size = u64::from(self.range.end() - first) + 1;
        let usual = size - size / SPARE_SHARE;
        let reservation = self.reservation.as_ref().map(|(_, reservation)| reservation);
        let parts = if reservation.is_none() { [0..usual, usual..size] } else { [usual..size, 0..usual] };
        let is_free = |number: &NumericIdentity| {
            !self.known.contains_key(number) && !self.granted.contains_key(number) && !self.collected.contains(number)
        };
        let mut free = parts
            .into_iter()
            .flat_map(|part| go_round(part, size, draw))
            .filter_map(|offset| Some(NumericIdentity::new(first + u32::try_from(offset).ok()?)))
            .filter(is_free)
            .peekable();
        // Most reserved numbers are not in use, so they are better than none.
        let last_resort = free.peek().copied();
        let is_reserved = |number: &_| reservation.is_some_and(|reservation| reservation.contains(number));
        let found = free.find(|number| !is_reserved(number)).or(last_resort);
        if found.is_none() {
            // Recently deleted numbers may be available again at the next attempt.
            self.exhausted = std::mem::take(&mut self.collected).is_empty();
        }
        found
    }

    /// The xorshift64 generator. It is good enough to make nodes choose different numbers.
    fn random(&mut self) -> u64 {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        self.random
    }
}

/// All offsets of one part of a range of `size` numbers, from the one that `draw` points at. Where it can, that is the first
/// choice of releases without spare numbers.
fn go_round(part: Range<u64>, size: u64, draw: u64) -> impl Iterator<Item = u64> {
    let within = || part.start + draw.checked_rem(part.end - part.start).unwrap_or_default();
    let start = Some(draw % size).filter(|start| part.contains(start)).unwrap_or_else(within);
    (start..part.end).chain(part.start..start)
}

/// FNV-1a, with a final step that mixes the high bits into the low ones. Do not change it: nodes with different
/// versions must choose the same number.
fn hash(labels: &Labels) -> u64 {
    let fnv = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
    let hash = wire::identity::encode(labels).into_iter().fold(0xcbf2_9ce4_8422_2325, fnv);
    hash ^ (hash >> 32)
}
