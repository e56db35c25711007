//! Writes one snapshot. It lists where all versions are stored, a slice at a time under the lock; sorts the list and
//! computes the file layout without the lock; then copies the data piece by piece, each under the lock. Writes continue
//! meanwhile, and are not part of the snapshot.

use std::io;

use bytes::{Bytes, BytesMut};
use parking_lot::MutexGuard;

use super::parts::PartWriter;
use crate::{
    core::{SnapshotMeta, VersionPlace},
    disk::Hashing,
    driver::{
        SharedCore,
        shared_core::{LockedCore, PartSender},
    },
    etcd_file::Plan,
    pb::etcdserverpb::Member,
};

/// Keys listed per slice.
const KEYS: usize = 1_000;

/// While this exists, compaction frees nothing.
/// The number is that of the leader's snapshots that the store had taken at its start.
struct CompactionPause<'a>(&'a SharedCore, u64);

/// # Errors
/// When the client disconnects, or the store stops.
pub(super) fn copy(shared_core: &SharedCore, member: &Member, parts: &PartSender) -> io::Result<()> {
    let (pause, meta) = CompactionPause::new(shared_core);
    let mut places = Vec::new();
    let mut next = Some(Bytes::from_static(&[0]));
    while let Some(start) = next {
        next = pause.with(|locked| {
            let store = &locked.core.state().store;
            store.places(&start, meta.revisions(), KEYS, &mut places)
        })?;
    }
    let plan = Plan::new(&meta, member, places);
    let writer = Hashing::new(PartWriter::new(shared_core, parts, plan.len()));
    let records = |places: &[VersionPlace], buf: &mut BytesMut| {
        pause.with(|locked| places.iter().for_each(|place| locked.core.state().store.record(place, buf)))
    };
    let (mut writer, digest) = plan.write(writer, records)?.finish();
    drop(pause);
    writer.flush_part()?;
    writer.send(Bytes::copy_from_slice(&digest))
}

// === impl CompactionPause ===

impl<'a> CompactionPause<'a> {
    fn new(shared_core: &'a SharedCore) -> (Self, SnapshotMeta) {
        let core = &mut shared_core.lock().core;
        (Self(shared_core, core.counts().installs), core.begin_snapshot())
    }

    fn with<T>(&self, look: impl FnOnce(&LockedCore) -> T) -> io::Result<T> {
        let locked = self.0.lock();
        if locked.stopping {
            return Err(io::Error::other("the store stops"));
        }
        if locked.core.counts().installs != self.1 {
            return Err(io::Error::other("the leader has replaced this member's state"));
        }
        let seen = look(&locked);
        // Threads that wait for the lock get it before the next slice.
        MutexGuard::unlock_fair(locked);
        Ok(seen)
    }
}

impl Drop for CompactionPause<'_> {
    fn drop(&mut self) {
        self.0.lock().core.end_snapshot();
    }
}
