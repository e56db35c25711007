//! Groups the deletes of a batch by revision, to tell the end of a lease from deletes on purpose.

use std::collections::BTreeMap;

use kvstore::{Event, Revision};

/// How many keys were deleted at each revision. Lists are ignored: they report every absent key at the same revision.
#[derive(Debug)]
pub(super) struct DeletesByRevision(BTreeMap<Revision, usize>);

// === impl DeletesByRevision ===

impl DeletesByRevision {
    pub(super) fn of(events: &[Event]) -> Self {
        let mut counts = BTreeMap::new();
        if !events.iter().any(|event| matches!(event, Event::Relisted { .. } | Event::ListDone)) {
            for event in events {
                if let Event::Deleted { revision, .. } = event {
                    *counts.entry(*revision).or_default() += 1;
                }
            }
        }
        Self(counts)
    }

    /// Whether several keys were deleted at this revision: etcd deletes all keys of an ended lease in one.
    pub(super) fn is_lease_end(&self, revision: Revision) -> bool {
        self.0.get(&revision).is_some_and(|count| *count > 1)
    }

    /// Whether a watch reported this delete, and no other at its revision.
    pub(super) fn is_alone(&self, revision: Revision) -> bool {
        self.0.get(&revision) == Some(&1)
    }
}
