//! Remembers which keys of one resource of a cluster are in our store, in 16 bytes per key.
//!
//! A mirror needs no value once it is written, and no key until an event names it again. So it keeps only a hash of
//! each key, with the key's lease and a hash of its value, which shows whether a value is new. The hash function has a
//! secret random key, so nobody can choose values with equal hashes. By chance, a changed value has the same 48-bit
//! hash once in 3 * 10^14 changes.

use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, Hasher, RandomState};

/// The most keys on one lease. etcd deletes all of them in one transaction when the lease ends.
const MAX_KEYS: u16 = 1000;

/// The number of a lease within its cluster. It is not the lease's id in the store.
pub(in super::super) type Slot = u16;

#[derive(Debug)]
pub(super) struct Fingerprints {
    hasher: RandomState,
    entries: HashMap<u64, Entry, BuildHasherDefault<PassThroughHasher>>,
}

/// The slot in the upper 16 bits, and a hash of the value in the lower 48.
#[derive(Debug, Clone, Copy)]
struct Entry(u64);

/// Returns its input: the keys are hashes already.
#[derive(Debug, Default)]
struct PassThroughHasher(u64);

/// How many keys are on each lease.
#[derive(Debug, Default)]
pub(super) struct Slots(Vec<u16>);

// === impl Fingerprints ===

impl Fingerprints {
    pub(super) fn new(hasher: RandomState) -> Self {
        Self { hasher, entries: HashMap::default() }
    }

    /// Remembers a value. Returns the lease to write it to, or `None` if it is written already.
    pub(super) fn set(&mut self, name: &str, value: &[u8], slots: &mut Slots) -> Option<Slot> {
        let key = self.hasher.hash_one(name);
        let value = self.hasher.hash_one(value);
        match self.entries.get_mut(&key) {
            Some(entry) => {
                let slot = entry.slot();
                let new = Entry::new(slot, value);
                (std::mem::replace(entry, new).0 != new.0).then_some(slot)
            }
            None => {
                let slot = slots.take();
                self.entries.insert(key, Entry::new(slot, value));
                Some(slot)
            }
        }
    }

    /// The hash of the key with this name.
    pub(super) fn hash(&self, name: &str) -> u64 {
        self.hasher.hash_one(name)
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.entries.contains_key(&self.hash(name))
    }

    /// The hashes of all keys.
    pub(super) fn hashes(&self) -> impl Iterator<Item = u64> {
        self.entries.keys().copied()
    }

    /// Forgets a key. Returns false if it was not there.
    pub(super) fn remove(&mut self, name: &str, slots: &mut Slots) -> bool {
        let found = self.entries.remove(&self.hasher.hash_one(name));
        found.inspect(|entry| slots.give_back(entry.slot())).is_some()
    }

    pub(super) fn clear(&mut self, slots: &mut Slots) {
        for entry in std::mem::take(&mut self.entries).into_values() {
            slots.give_back(entry.slot());
        }
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }
}

// === impl Entry ===

impl Entry {
    fn new(slot: Slot, value: u64) -> Self {
        Self(u64::from(slot) << 48 | value >> 16)
    }

    fn slot(self) -> Slot {
        (self.0 >> 48) as Slot
    }
}

// === impl PassThroughHasher ===

impl Hasher for PassThroughHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, _: &[u8]) {
        unreachable!("keys are numbers");
    }

    fn write_u64(&mut self, hash: u64) {
        self.0 = hash;
    }
}

// === impl Slots ===

impl Slots {
    /// Reserves a place on a lease with room. The newest lease comes first, so that keys that arrive
    /// together can share a transaction.
    pub(super) fn take(&mut self) -> Slot {
        let found = self.0.iter().rposition(|count| *count < MAX_KEYS);
        let slot = found.unwrap_or_else(|| {
            self.0.push(0);
            self.0.len() - 1
        });
        self.0[slot] += 1;
        // This fits in 16 bits: quotas keep a cluster below 2,000 leases.
        slot as Slot
    }

    pub(super) fn give_back(&mut self, slot: Slot) {
        if let Some(count) = self.0.get_mut(usize::from(slot)) {
            *count = count.saturating_sub(1);
        }
    }

    /// Every slot that was ever used.
    pub(super) fn all(&self) -> impl Iterator<Item = Slot> + use<> {
        0..self.0.len() as Slot
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_values_are_known_and_a_lease_has_a_thousand_keys() {
        let (mut known, mut slots) = (Fingerprints::new(RandomState::new()), Slots::default());
        let set = |known: &mut Fingerprints, slots: &mut Slots, name: &str, value: &str| {
            known.set(name, value.as_bytes(), slots)
        };
        assert_eq!(set(&mut known, &mut slots, "0", "a"), Some(0));
        assert_eq!(set(&mut known, &mut slots, "0", "a"), None);
        assert_eq!(set(&mut known, &mut slots, "0", "b"), Some(0));
        for n in 1..2000 {
            set(&mut known, &mut slots, &n.to_string(), "a");
        }
        assert_eq!(slots.0, [1000, 1000]);
        assert!(known.remove("5", &mut slots) && !known.remove("5", &mut slots));
        assert_eq!(set(&mut known, &mut slots, "new", "a"), Some(0), "its place is free");
        assert_eq!(set(&mut known, &mut slots, "newer", "a"), Some(2));
        known.clear(&mut slots);
        assert_eq!(slots.0, [0, 0, 0]);
    }
}
