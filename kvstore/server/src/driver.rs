//! The thread that owns the disk. In a loop it writes all proposed entries with one sync, applies them,
//! and sends the responses.
//!
//! ```text
//!  clients ─> SharedCore (a lock) ─> WAL (one sync for all proposals) ─> core applies ─> mailboxes ─> clients
//!                └─ reads are answered at once
//! ```
//! No timer delays a write to form a batch: a batch is whatever was proposed during the last sync. When a sync fails,
//! the thread ends at once, and the process with it, because the contents of the disk are unknown then.
//!
//! While it waits for the disk, the timer's thread and that of the other members' connections advance the core.

mod checkpoints;
mod clock;
mod compaction;
mod handle;
mod inbox;
mod mailbox;
mod recover;
mod shared_core;
mod snapshots;
mod timer;
mod writes;

#[cfg(test)]
mod simulation;
#[cfg(test)]
mod tests;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::MutexGuard;

use crate::{
    core::consensus::LogWrite,
    disk::{CheckpointWriter, DiskError, Wal},
    shared_state::SharedState,
};
use checkpoints::{CheckpointOutcome, Checkpoints};
use shared_core::LockedCore;
use snapshots::Snapshots;
use timer::Timer;

pub use compaction::AutoCompaction;
pub(crate) use handle::Handle;
pub(crate) use inbox::SnapshotInbox;
pub(crate) use mailbox::Mailbox;
pub(crate) use recover::{NewMember, Recovered, Setup, recover, save, stored_state};
pub use recover::{
    RecoverError, StoredMember, force_new_cluster, has_member, has_writes_that_others_lack, inspect, is_retired,
    stored_member_id,
};
pub(crate) use shared_core::SharedCore;

/// Time between two tries whether a full disk has room again.
const TRY_FOR_ROOM: Duration = Duration::from_millis(250);

/// Why the store ended.
#[derive(Debug, thiserror::Error)]
pub enum Stopped {
    #[error("the disk failed, so writes are no longer durable")]
    Disk(#[source] Box<dyn std::error::Error + Send + Sync>),
    #[error(transparent)]
    Log(Box<dyn std::error::Error + Send + Sync>),
    #[error("a thread of the store panicked: its message is in the log above")]
    Panicked,
}

pub(crate) struct Driver {
    shared_core: Arc<SharedCore>,
    wal: Wal,
    checkpoints: Checkpoints,
    snapshots: Snapshots,
    compaction: AutoCompaction,
    tried_for_room: Instant,
    shared: Arc<SharedState>,
}

/// Stops the store when a thread of it ends, also by a panic.
struct StopOnDrop<'a>(&'a SharedCore);

// === impl Driver ===

impl Driver {
    pub(crate) fn new(recovered: Recovered, compaction: AutoCompaction, shared: Arc<SharedState>) -> Self {
        let Recovered { core, wal, checkpoints } = recovered;
        let shared_core = SharedCore::new(core, shared.clone());
        let (snapshots, tried_for_room) = (Snapshots::default(), Instant::now());
        Self { shared_core, wal, checkpoints, snapshots, compaction, tried_for_room, shared }
    }

    /// The handle by which connections send requests.
    pub(crate) fn handle(&self) -> Handle {
        Handle::new(self.shared_core.clone())
    }

    pub(crate) fn inbox(&self) -> SnapshotInbox {
        self.checkpoints.inbox(self.shared_core.lock().core.state().cluster)
    }

    /// Runs until the store is stopped.
    ///
    /// # Errors
    /// When the disk fails, the log has an entry that this version cannot apply, or the member no longer is one.
    pub(crate) fn run(mut self) -> Result<(), Stopped> {
        let (shared_core, shared) = (&*self.shared_core.clone(), &*self.shared.clone());
        let timer = Timer::new(std::mem::take(&mut self.compaction));
        std::thread::scope(|scope| {
            let _stop = StopOnDrop(shared_core);
            let timer = std::thread::Builder::new().name("store-timer".to_owned()).spawn_scoped(scope, move || {
                let _stop = StopOnDrop(shared_core);
                timer.run(shared_core, shared);
            });
            timer.map_err(|error| Stopped::Log(Box::new(error)))?;
            self.run_loop(shared_core)
        })
    }

    fn run_loop(&mut self, shared_core: &SharedCore) -> Result<(), Stopped> {
        let mut more = true;
        loop {
            let mut locked = shared_core.lock();
            if !more {
                shared_core.wait(&mut locked);
            }
            if locked.stopping {
                return if locked.has_panicked { Err(Stopped::Panicked) } else { self.write_commit(&mut locked) };
            }
            more = self.run_once(&mut locked)?;
            // If there is more to do, threads that wait for the lock get it first.
            shared_core.deliver(locked);
        }
    }

    /// Lets the next start serve all that this run has served, also without a leader. The only member needs none.
    fn write_commit(&mut self, locked: &mut MutexGuard<'_, LockedCore>) -> Result<(), Stopped> {
        if locked.core.state().members.is_alone() || locked.core.stopped().is_some() {
            return Ok(());
        }
        locked.core.sync_commit();
        self.write(locked).map(drop).map_err(|error| Stopped::Disk(Box::new(error)))
    }

    /// One iteration: write, apply, checkpoint. Returns true if there is more to do at once.
    fn run_once(&mut self, locked: &mut MutexGuard<'_, LockedCore>) -> Result<bool, Stopped> {
        let disk = |error: DiskError| Stopped::Disk(Box::new(error));
        if let Some(halt) = locked.core.stopped() {
            if matches!(halt, crate::core::Halt::OtherHistory { .. }) {
                self.checkpoints.dir().note_own_writes().map_err(disk)?;
            }
            if halt.is_final() {
                self.checkpoints.dir().retire(&halt.to_string()).map_err(disk)?;
            }
            return Err(Stopped::Log(Box::new(halt.clone())));
        }
        let mut more = self.write(locked).map_err(disk)? || self.install(locked).map_err(disk)?;
        // Checked after each write: a fast client could fill the remaining space before the next tick.
        self.check_disk_space(locked);
        more |= locked.core.run_background_work();
        self.rewrite_files(locked).map_err(disk)?;
        more |= self.advance_copies(locked).map_err(disk)?;
        Ok(more || locked.core.stopped().is_some())
    }

    /// Writes what was proposed, and applies what is committed by that. Returns true if it synced, and so may have more
    /// to write. Requests that arrive during the sync wait for the next iteration, so that finished ones are answered first.
    fn write(&mut self, locked: &mut MutexGuard<'_, LockedCore>) -> Result<bool, DiskError> {
        let now = locked.now();
        let Some(write) = locked.core.next_write(now) else { return Ok(false) };
        self.persist(locked, &write, None).map(|()| true)
    }

    /// Takes the leader's snapshot, if one has arrived. No write may be waiting.
    fn install(&mut self, locked: &mut MutexGuard<'_, LockedCore>) -> Result<bool, DiskError> {
        let Some((received, done)) = locked.received.take() else { return Ok(false) };
        let now = locked.now();
        let unneeded = locked.core.install(now, received.envelope, received.state);
        let mut file = Some(received.file);
        if let Some(write) = locked.core.next_write(now) {
            self.persist(locked, &write, file.take_if(|_| write.install.is_some()))?;
        }
        MutexGuard::unlocked(locked, || drop((unneeded, file)));
        // The leader may have gone.
        let _ = done.send(());
        Ok(true)
    }

    fn persist(
        &mut self,
        locked: &mut MutexGuard<'_, LockedCore>,
        write: &LogWrite,
        snapshot: Option<CheckpointWriter>,
    ) -> Result<(), DiskError> {
        writes::stage(&mut self.wal, &locked.core, write);
        // Followers write at the same time.
        locked.send_to_peers();
        locked.is_writing = true;
        let (began, has_others) = (Instant::now(), !locked.core.state().members.is_alone());
        MutexGuard::unlocked(locked, || {
            if has_others {
                self.wait_for_room()?;
            }
            if let Some(install) = &write.install {
                tracing::info!(index = install.index, "took the leader's snapshot");
                self.checkpoints.give_way(install.index);
            }
            writes::persist(&mut self.wal, write, snapshot)
        })?;
        self.shared.metrics.synced(began.elapsed(), self.wal.segments());
        locked.is_writing = false;
        let now = locked.now();
        locked.core.write_done(now);
        Ok(())
    }

    /// Reports that there is no space for the next WAL segment, which is prepared when the current one is half full. The rest of
    /// the segment then serves for requests that free space.
    fn check_disk_space(&mut self, locked: &mut LockedCore) {
        if let Some(error) = self.wal.take_housekeeping_failure() {
            if !(error.is_full() && locked.core.lacks_room()) {
                let error = &error as &dyn std::error::Error;
                tracing::error!(error, "the log's next segment cannot be prepared, or old ones not removed");
            }
            if error.is_full() {
                locked.report_full_disk();
            }
        } else if locked.core.lacks_room()
            && !locked.core.has_lost_files()
            && !self.checkpoints.lacks_room()
            && self.finds_room(locked)
        {
            tracing::info!("the disk has room again");
            locked.core.report_room();
        }
    }

    /// The only member tries again only with a write, so that a failure from before does not undo `alarm disarm`.
    fn finds_room(&mut self, locked: &LockedCore) -> bool {
        let has_spare = self.wal.has_spare();
        if !has_spare && !locked.core.state().members.is_alone() && self.tried_for_room.elapsed() >= TRY_FOR_ROOM {
            self.tried_for_room = Instant::now();
            self.wal.prepare_spare();
        }
        has_spare
    }

    /// With other members, a write waits until the disk has room for it. The lock must not be held.
    fn wait_for_room(&mut self) -> Result<(), DiskError> {
        while let Err(error) = self.wal.make_room() {
            let mut locked = self.shared_core.lock();
            if !error.is_full() || locked.stopping || locked.core.stopped().is_some() {
                return Err(error);
            }
            locked.report_full_disk();
            // A full disk is a reason to want one.
            self.snapshots.start_next(&mut locked, &self.shared_core, &self.shared);
            drop(locked);
            std::thread::sleep(TRY_FOR_ROOM);
        }
        Ok(())
    }

    /// Makes the present segments and checkpoint needless, if that is asked for.
    fn rewrite_files(&mut self, locked: &mut MutexGuard<'_, LockedCore>) -> Result<(), DiskError> {
        let Some(waiting) = locked.rewrite.take_if(|_| self.checkpoints.is_idle()) else { return Ok(()) };
        match MutexGuard::unlocked(locked, || self.wal.seal()) {
            Ok(()) => self.checkpoints.begin(&mut locked.core, Some(waiting)),
            Err(error) if error.is_full() => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Continues the checkpoint by a few frames, and starts the next snapshot. Returns true if there is more to do at
    /// once.
    fn advance_copies(&mut self, locked: &mut LockedCore) -> Result<bool, DiskError> {
        let now = Instant::now();
        self.snapshots.start_next(locked, &self.shared_core, &self.shared);
        match self.checkpoints.finished(now, &mut locked.core)? {
            Some(CheckpointOutcome::Written(index)) => self.wal.release(index)?,
            Some(CheckpointOutcome::NoRoom) => locked.report_full_disk(),
            None => {}
        }
        if self.checkpoints.is_writing() {
            return Ok(self.checkpoints.send_next_frame(&mut locked.core));
        }
        if self.checkpoints.is_due(now, locked.core.state(), &self.wal) {
            self.checkpoints.begin(&mut locked.core, None)?;
        }
        Ok(self.checkpoints.is_writing())
    }
}

impl Drop for Driver {
    /// Answers all waiting clients with an error, however the driver ends.
    fn drop(&mut self) {
        self.shared_core.lock().close();
    }
}

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.lock().has_panicked |= std::thread::panicking();
        self.0.stop();
    }
}
