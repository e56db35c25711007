//! The state of the store for a client's snapshot. Everything but the keys is copied at once; keys are copied in slices
//! while writes continue.

use super::{Core, auth::Auth, state::State};

/// The state at one revision, without its keys.
#[derive(Debug, Clone)]
pub(crate) struct SnapshotMeta {
    pub(crate) revision: i64,
    /// The compact revision, if there was a compaction.
    pub(crate) compacted: Option<i64>,
    pub(crate) index: u64,
    pub(crate) term: u64,
    /// IDs and granted TTLs in seconds.
    pub(crate) leases: Vec<(i64, i64)>,
    pub(crate) alarms: Vec<(i32, u64)>,
    pub(crate) auth: Auth,
    /// The store's ID, after those of the stores that it has replaced.
    pub(crate) store_ids: Vec<u64>,
}

// === impl SnapshotMeta ===

impl SnapshotMeta {
    pub(crate) fn of(state: &State) -> Self {
        Self {
            revision: state.store.revision(),
            compacted: Some(state.store.compacted()).filter(|compacted| *compacted >= 0),
            index: state.applied,
            term: state.applied_term,
            leases: state.leases.rows().collect(),
            alarms: state.alarms.iter().copied().collect(),
            auth: state.auth.clone(),
            store_ids: state.former_clusters.iter().copied().chain([state.cluster]).collect(),
        }
    }

    /// The range of revisions whose versions belong to the snapshot.
    pub(crate) fn revisions(&self) -> (i64, i64) {
        (self.compacted.unwrap_or(-1), self.revision)
    }
}

// === impl Core ===

impl Core {
    /// Until [`end_snapshot`](Self::end_snapshot) nothing is freed. One at a time.
    pub(crate) fn begin_snapshot(&mut self) -> SnapshotMeta {
        self.snapshotting = true;
        SnapshotMeta::of(&self.state)
    }

    pub(crate) fn end_snapshot(&mut self) {
        self.snapshotting = false;
    }
}
