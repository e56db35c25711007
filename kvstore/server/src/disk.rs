//! Persistent storage: the write-ahead log, checkpoints, and access to their files.
//!
//! ```text
//!  driver ──append, vote, sync, release──> Wal ───────────┐
//!         ──frames────────────────────────> Checkpoint ───┼──> Files (RealFiles | FaultyFiles in tests)
//!         ──open, lock, recover───────────> DataDir ──────┘
//!  restore <──frames─────────────────────── Snapshot (a file that an earlier release saved)
//! ```
//! Everything here blocks and knows nothing of raft, requests or keys: payloads are bytes. One rule carries the rest:
//! **bytes are trusted only after a sync that succeeded, and what a lost sync cannot explain is damage**, which is
//! refused by file and offset. Nothing is repaired by guessing, and nothing is retried after a failed sync.

mod checkpoint;
mod data_dir;
mod error;
#[cfg(test)]
pub(crate) mod fake;
mod files;
mod frames;
mod snapshot;
mod wal;

#[cfg(test)]
mod tests;

pub(crate) use checkpoint::{Checkpoint, CheckpointWriter};
pub(crate) use data_dir::{DataDir, Existing, HAS_OWN_WRITES, RETIRED, Recovered};
pub(crate) use error::DiskError;
#[cfg(test)]
pub(crate) use files::Mode;
pub(crate) use files::{RealFiles, SharedFiles};
#[cfg(test)]
pub(crate) use snapshot::SnapshotWriter;
pub(crate) use snapshot::{DIGEST, Hashing, SnapshotReader, check_digest, is_frame_snapshot};
#[cfg(test)]
pub(crate) use wal::Prepare;
pub(crate) use wal::{NeededSegments, Replay, Vote, Wal, WalOptions};

/// Identifies the owner of the data. Every segment, checkpoint and snapshot starts with it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Identity {
    /// The cluster; a restore creates a new one.
    pub(crate) cluster_id: u64,
    /// The member within it.
    pub(crate) member_id: u64,
}

impl std::fmt::Display for Identity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "cluster {:x}, member {:x}", self.cluster_id, self.member_id)
    }
}

/// Whether this is the name of a segment or of a finished checkpoint.
pub(crate) fn holds_data(name: &str) -> bool {
    Wal::is_segment(name) || checkpoint::index_of(name).is_some()
}
