//! Rows whose keys were deleted in one batch of events.

use std::collections::{BTreeMap, BTreeSet};

use statedb::{Row, RowRef};

use super::deletes_by_revision::DeletesByRevision;

pub(super) struct DeletedRows<R: Row> {
    pub(super) rows: BTreeMap<R::Key, Option<RowRef<R>>>,
    /// Rows to hold whatever their number, because their keys were deleted as if a lease had ended.
    pub(super) suspicious: BTreeSet<R::Key>,
    /// The deletes by revision; `None` for events that were deferred.
    pub(super) by_revision: Option<DeletesByRevision>,
}

// === impl DeletedRows ===

impl<R: Row> Default for DeletedRows<R> {
    fn default() -> Self {
        Self { rows: BTreeMap::new(), suspicious: BTreeSet::new(), by_revision: None }
    }
}
