//! The changes of one cluster that wait to be written, in order of arrival. For each key,
//! only the newest change is kept.
//!
//! One transaction is in flight at a time. Its changes stay here until it is done, and
//! return to their places if it fails.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use kvstore::Revision;
use wire::key::Resource;

use super::fingerprints::Slot;

/// etcd's default limit of operations in a transaction.
pub(in super::super) const MAX_OPS: usize = 128;

/// The largest transaction, in bytes. etcd accepts requests up to 1.5 MiB.
pub(in super::super) const MAX_BYTES: usize = 1 << 20;

/// How many waiting changes to search for those that fit into a transaction. Searching further would cost
/// more than another transaction.
const LOOK: usize = 8 * MAX_OPS;

/// A key to write or to delete.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in super::super) struct Change {
    pub(super) subject: Subject,
    pub(in super::super) key: Bytes,
    pub(in super::super) action: Action,
    /// Whether the canary of its resource waits for this change.
    awaited: bool,
}

/// What a key belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Subject {
    Config,
    Canary(Resource),
    Entry(Resource),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(in super::super) enum Action {
    Put {
        value: Bytes,
        slot: Slot,
    },
    /// `together`: the revision at which the source deleted several keys at once, as when a lease ends. Readers draw
    /// conclusions from that, so keys that were deleted together are deleted together here, and no others.
    Delete {
        together: Option<Revision>,
    },
    /// Deletes everything with this prefix, before later changes are written.
    DeletePrefix,
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    waiting: BTreeMap<u64, Change>,
    places: HashMap<Bytes, u64>,
    next: u64,
    out: Vec<(u64, Change)>,
    /// The size of the waiting changes.
    bytes: usize,
}

// === impl Change ===

impl Change {
    pub(super) fn new(subject: Subject, key: Bytes, action: Action) -> Self {
        Self { subject, key, action, awaited: false }
    }

    fn bytes(&self) -> usize {
        match &self.action {
            Action::Put { value, .. } => self.key.len() + value.len(),
            _ => self.key.len(),
        }
    }
}

// === impl Queue ===

impl Queue {
    pub(super) fn push(&mut self, mut change: Change) {
        self.bytes += change.bytes();
        if let Some(there) = self.places.get(&change.key).and_then(|place| self.waiting.get_mut(place)) {
            // The new change takes the place of the old one. Otherwise a key that changes
            // constantly would never be written.
            self.bytes -= there.bytes();
            change.awaited = there.awaited;
            *there = change;
            return;
        }
        self.places.insert(change.key.clone(), self.next);
        self.waiting.insert(self.next, change);
        self.next += 1;
    }

    /// Returns the next transaction: at most `most` changes, with all puts on one lease. Empty while one is in flight.
    pub(super) fn take(&mut self, most: usize) -> &[(u64, Change)] {
        if !self.out.is_empty() {
            return &[];
        }
        let (mut lease, mut deletes, mut bytes) = (None, None, 0);
        let mut chosen = Vec::new();
        for (place, change) in self.waiting.iter().take(LOOK) {
            if chosen.len() == most || bytes + change.bytes() > MAX_BYTES && !chosen.is_empty() {
                break;
            }
            match &change.action {
                Action::Put { slot, .. } if lease.is_none_or(|lease| lease == *slot) => lease = Some(*slot),
                Action::Delete { together } if deletes.is_none_or(|of| together.is_some() && of == *together) => {
                    deletes = Some(*together);
                }
                Action::DeletePrefix if chosen.is_empty() => {
                    chosen.push(*place);
                    break;
                }
                Action::DeletePrefix => break,
                _ => continue,
            }
            bytes += change.bytes();
            chosen.push(*place);
        }
        for place in chosen {
            let Some(change) = self.waiting.remove(&place) else { continue };
            self.places.remove(&change.key);
            self.bytes -= change.bytes();
            self.out.push((place, change));
        }
        &self.out
    }

    /// The transaction is done. Calls `awaited` for each of its changes that a canary waits for.
    pub(super) fn done(&mut self, mut awaited: impl FnMut(Resource)) -> Vec<Change> {
        let out = std::mem::take(&mut self.out);
        for (_, change) in &out {
            if let (Subject::Entry(resource), true) = (change.subject, change.awaited) {
                awaited(resource);
            }
        }
        out.into_iter().map(|(_, change)| change).collect()
    }

    /// The transaction has failed. Its changes wait again, except for keys that have changed since.
    pub(super) fn failed(&mut self, mut awaited: impl FnMut(Resource)) {
        for (place, change) in std::mem::take(&mut self.out) {
            match self.places.get(&change.key).and_then(|place| self.waiting.get_mut(place)) {
                Some(newer) if change.awaited => {
                    let Subject::Entry(resource) = change.subject else { continue };
                    // Two changes that the canary waited for have become one.
                    if std::mem::replace(&mut newer.awaited, true) {
                        awaited(resource);
                    }
                }
                Some(_) => {}
                None => {
                    self.bytes += change.bytes();
                    self.places.insert(change.key.clone(), place);
                    self.waiting.insert(place, change);
                }
            }
        }
    }

    /// Makes the canary of a resource wait for all changes that are here now. Returns their number.
    pub(super) fn await_all(&mut self, resource: Resource) -> usize {
        let out = self.out.iter_mut().map(|(_, change)| change);
        let of_it = out.chain(self.waiting.values_mut()).filter(|change| change.subject == Subject::Entry(resource));
        of_it.map(|change| change.awaited = true).count()
    }

    /// Drops all waiting changes of a resource.
    pub(super) fn forget(&mut self, resource: Resource) {
        let gone = |change: &Change| change.subject == Subject::Entry(resource);
        for (_, change) in self.waiting.extract_if(.., |_, change| gone(change)) {
            self.places.remove(&change.key);
            self.bytes -= change.bytes();
        }
        self.out.iter_mut().filter(|(_, change)| gone(change)).for_each(|(_, change)| change.awaited = false);
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn len(&self) -> usize {
        self.waiting.len() + self.out.len()
    }

    pub(super) fn is_out(&self) -> bool {
        !self.out.is_empty()
    }
}
