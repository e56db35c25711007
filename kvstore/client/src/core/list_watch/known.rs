//! The keys that the reader holds, in as little memory as possible: there are hundreds of thousands.
//!
//! They stand one behind the other in one piece of memory, and a table knows where each begins: a map of boxed keys takes twice
//! as much.

use std::hash::{BuildHasher, RandomState};

use bytes::Bytes;
use hashbrown::HashTable;

use super::guard::Size;
use crate::Revision;

#[derive(Debug)]
pub(super) struct Known {
    prefix: Bytes,
    /// Where each record begins.
    places: HashTable<usize>,
    /// Of each key its entry, its length, the size of its value, and what of it follows the prefix.
    records: Vec<u8>,
    /// Bytes of records that are no longer in the table.
    gone: usize,
    /// Bytes of all values, each rounded up to [`UNIT`].
    values: usize,
    /// How many keys are [`UNPROVEN`].
    unproven: usize,
    hasher: RandomState,
}

/// The revision with two flags beneath it.
#[derive(Debug, Clone, Copy)]
struct Entry(i64);

/// Seen in the list that is going on.
const SEEN: i64 = 1;

/// The key was in a store that is not proven to be the present one.
const UNPROVEN: i64 = 2;

/// Entry, length of the key, and size of the value.
const HEAD: usize = 8 + 4 + 2;

/// Sizes of values are kept in units of this many bytes, up to 4 MiB. Readers keep nothing of larger values.
const UNIT: usize = 64;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Was {
    Absent,
    /// At another revision, or in another store.
    Other,
    Same,
}

// === impl Known ===

impl Known {
    pub(super) fn new(prefix: Bytes) -> Self {
        let (places, records) = (HashTable::new(), Vec::new());
        Self { prefix, places, records, gone: 0, values: 0, unproven: 0, hasher: RandomState::new() }
    }

    /// How much the reader holds.
    pub(super) fn size(&self) -> Size {
        Size { keys: self.places.len(), bytes: self.records.len() - self.gone + self.values }
    }

    /// How much it would hold with a value of this length for the key.
    pub(super) fn size_with(&self, key: &[u8], value: usize) -> Size {
        let (Size { keys, bytes }, key) = (self.size(), rest(&self.prefix, key));
        let bytes = bytes + usize::from(units(value)) * UNIT;
        match self.places.find(self.hasher.hash_one(key), |at| key_at(&self.records, *at) == key) {
            Some(at) => Size { keys, bytes: bytes - value_at(&self.records, *at) },
            None => Size { keys: keys + 1, bytes: bytes + HEAD + key.len() },
        }
    }

    /// `value`: the length of its value.
    pub(super) fn see(&mut self, key: &[u8], revision: Revision, value: usize) -> Was {
        let units = units(value);
        self.values += usize::from(units) * UNIT;
        let entry = Entry(revision << 2 | SEEN);
        let key = rest(&self.prefix, key);
        let hash = self.hasher.hash_one(key);
        let records = &mut self.records;
        if let Some(at) = self.places.find(hash, |at| key_at(records, *at) == key) {
            let there = entry_at(records, *at);
            set_entry(records, *at, entry);
            self.unproven -= there.count_unproven();
            self.values -= value_at(records, *at);
            records[*at + 12..*at + HEAD].copy_from_slice(&units.to_le_bytes());
            return if there.0 & UNPROVEN == 0 && there.0 >> 2 == revision { Was::Same } else { Was::Other };
        }
        let (at, size) = (records.len(), HEAD + key.len());
        if records.capacity() - at < size {
            // A vector that grows by itself doubles.
            records.reserve_exact(size.max(at / 8));
        }
        records.extend_from_slice(&entry.0.to_le_bytes());
        // No store takes a key of gigabytes.
        records.extend_from_slice(&(key.len() as u32).to_le_bytes());
        records.extend_from_slice(&units.to_le_bytes());
        records.extend_from_slice(key);
        self.places.insert_unique(hash, at, |at| self.hasher.hash_one(key_at(records, *at)));
        Was::Absent
    }

    /// False if it was not there.
    pub(super) fn forget(&mut self, key: &[u8]) -> bool {
        let key = rest(&self.prefix, key);
        let found = self.places.find_entry(self.hasher.hash_one(key), |at| key_at(&self.records, *at) == key);
        let Ok(found) = found else { return false };
        let at = found.remove().0;
        self.values -= value_at(&self.records, at);
        self.unproven -= entry_at(&self.records, at).count_unproven();
        self.gone += HEAD + key.len();
        if self.gone > self.records.len() / 2 {
            self.pack();
        }
        true
    }

    /// Forgets what an unfinished list has seen.
    pub(super) fn start_list(&mut self) {
        self.change_all(|entry| entry & !SEEN);
    }

    /// Marks all keys as those of a store that is not proven to be the present one.
    pub(super) fn mark_unproven(&mut self) {
        self.change_all(|entry| entry | UNPROVEN);
        self.unproven = self.places.len();
    }

    /// Keys of this store that the finished list did not have.
    pub(super) fn take_absent(&mut self) -> impl Iterator<Item = Bytes> {
        self.take(|entry| entry & (SEEN | UNPROVEN) == 0)
    }

    pub(super) fn take_unproven(&mut self) -> impl Iterator<Item = Bytes> {
        self.unproven = 0;
        self.take(|entry| entry & UNPROVEN != 0)
    }

    pub(super) fn unproven_keys(&self) -> impl Iterator<Item = Bytes> {
        let places = self.places.iter().filter(|at| entry_at(&self.records, **at).0 & UNPROVEN != 0);
        places.map(|at| [&self.prefix, key_at(&self.records, *at)].concat().into())
    }

    pub(super) fn unproven(&self) -> usize {
        self.unproven
    }

    pub(super) fn proven(&self) -> usize {
        self.places.len() - self.unproven
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        let key = rest(&self.prefix, key);
        self.places.find(self.hasher.hash_one(key), |at| key_at(&self.records, *at) == key).is_some()
    }

    fn change_all(&mut self, change: impl Fn(i64) -> i64) {
        for at in &self.places {
            let entry = Entry(change(entry_at(&self.records, *at).0));
            set_entry(&mut self.records, *at, entry);
        }
    }

    fn take(&mut self, chosen: fn(i64) -> bool) -> impl Iterator<Item = Bytes> + use<> {
        let Self { prefix, places, records, .. } = self;
        let taken = places.extract_if(|at| chosen(entry_at(records, *at).0));
        let taken: Vec<Bytes> = taken.map(|at| [prefix, key_at(records, at)].concat().into()).collect();
        self.pack();
        taken.into_iter()
    }

    /// Leaves no room between the records, nor behind them.
    fn pack(&mut self) {
        let size = |at: &usize| HEAD + key_at(&self.records, *at).len();
        let mut packed = Vec::with_capacity(self.places.iter().map(size).sum());
        for at in &mut self.places {
            let record = &self.records[*at..*at + HEAD + key_at(&self.records, *at).len()];
            *at = packed.len();
            packed.extend_from_slice(record);
        }
        (self.records, self.gone) = (packed, 0);
        self.values = self.places.iter().map(|at| value_at(&self.records, *at)).sum();
    }
}

impl Entry {
    fn count_unproven(self) -> usize {
        usize::from(self.0 & UNPROVEN != 0)
    }
}

fn entry_at(records: &[u8], at: usize) -> Entry {
    Entry(i64::from_le_bytes(chunk(records, at)))
}

fn set_entry(records: &mut [u8], at: usize, entry: Entry) {
    records[at..at + 8].copy_from_slice(&entry.0.to_le_bytes());
}

fn units(length: usize) -> u16 {
    u16::try_from(length.div_ceil(UNIT)).unwrap_or(u16::MAX)
}

/// The size of a value, rounded up.
fn value_at(records: &[u8], at: usize) -> usize {
    usize::from(u16::from_le_bytes(chunk(records, at + 12))) * UNIT
}

fn key_at(records: &[u8], at: usize) -> &[u8] {
    let length = u32::from_le_bytes(chunk(records, at + 8)) as usize;
    &records[at + HEAD..at + HEAD + length]
}

fn chunk<const N: usize>(records: &[u8], at: usize) -> [u8; N] {
    *records[at..].first_chunk().expect("the table names places of whole records")
}

/// A store that sends keys which nobody asked for may do so.
fn rest<'k>(prefix: &[u8], key: &'k [u8]) -> &'k [u8] {
    key.strip_prefix(prefix).unwrap_or(key)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn keys_come_and_go_and_take_no_room_when_they_are_gone() {
        let mut known = Known::new("p/".into());
        let key = |number: u32| format!("p/{}", "x".repeat(number as usize % 7) + &number.to_string());
        for number in 0..1000 {
            assert_eq!(known.see(key(number).as_bytes(), 1, 100), Was::Absent);
        }
        for number in 0..990 {
            assert!(known.forget(key(number).as_bytes()), "{number}");
            assert!(!known.forget(key(number).as_bytes()), "{number}");
        }
        assert!(known.records.len() < 1000, "{} bytes for ten keys", known.records.len());
        known.start_list();
        assert_eq!(
            (known.see(key(990).as_bytes(), 1, 100), known.see(key(991).as_bytes(), 2, 100)),
            (Was::Same, Was::Other)
        );
        let absent: BTreeSet<Bytes> = known.take_absent().collect();
        assert_eq!(absent, (992..1000).map(|number| key(number).into()).collect());
        known.mark_unproven();
        assert_eq!((known.see(key(990).as_bytes(), 1, 100), known.unproven()), (Was::Other, 1));
        assert_eq!(known.take_unproven().collect::<Vec<_>>(), [Bytes::from(key(991))]);
        assert_eq!((known.size().keys, known.size().bytes), (1, HEAD + key(990).len() - 2 + 128));
    }
}
