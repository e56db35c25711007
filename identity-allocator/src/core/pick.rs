//! Chooses a number for labels that have none.

use model::{Labels, NumericIdentity};

use super::Core;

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
        let (first, last) = (*self.range.start(), *self.range.end());
        let size = u64::from(last - first) + 1;
        let start = if failures == 0 { hash(labels) } else { self.random() } % size;
        let number = |step: u64| u32::try_from((start + step) % size).ok().map(|at| NumericIdentity::new(first + at));
        let free = |number: &NumericIdentity| {
            !self.known.contains_key(number) && !self.granted.contains_key(number) && !self.collected.contains(number)
        };
        let found = (0..size).filter_map(number).find(free);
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

/// FNV-1a, with a final step that mixes the high bits into the low ones. Do not change it: nodes with different
/// versions must choose the same number.
fn hash(labels: &Labels) -> u64 {
    let fnv = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3);
    let hash = wire::identity::encode(labels).into_iter().fold(0xcbf2_9ce4_8422_2325, fnv);
    hash ^ (hash >> 32)
}
