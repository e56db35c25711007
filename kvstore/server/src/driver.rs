//! The thread that owns the disk and the timers. In a loop it writes all proposed entries with one sync, applies them,
//! and sends the responses.
//!
//! ```text
//!  clients ─> SharedCore (a lock) ─> WAL (one sync for all proposals) ─> core applies ─> mailboxes ─> clients
//!                └─ reads are answered at once
//! ```
//! No timer delays a write to form a batch: a batch is whatever was proposed during the last sync. When a sync fails,
//! the thread ends at once, and the process with it, because the contents of the disk are unknown then.

mod checkpoints;
mod clock;
mod compaction;
mod disk_space;
mod handle;
mod mailbox;
mod recover;
mod shared_core;
mod snapshots;

#[cfg(test)]
mod tests;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::MutexGuard;

use crate::{
    disk::{DiskError, Vote, Wal},
    shared_state::SharedState,
};
use checkpoints::{CheckpointOutcome, Checkpoints};
use shared_core::LockedCore;
use snapshots::Snapshots;

pub use compaction::AutoCompaction;
pub(crate) use handle::Handle;
pub(crate) use mailbox::Mailbox;
pub use recover::RecoverError;
pub(crate) use recover::{Recovered, recover};
pub(crate) use shared_core::SharedCore;

/// etcd's heartbeat interval, a tenth of its election timeout.
const TICK: Duration = Duration::from_millis(100);
/// Ticks between two updates of the metrics: one second.
const TICKS_A_COUNT: u64 = 10;

/// Why the store ended.
#[derive(Debug, thiserror::Error)]
pub enum Stopped {
    #[error("the disk failed, so writes are no longer durable")]
    Disk(#[source] Box<dyn std::error::Error + Send + Sync>),
    #[error(transparent)]
    Log(Box<dyn std::error::Error + Send + Sync>),
    #[error("the store's thread panicked: its message is in the log above")]
    Panicked,
}

pub(crate) struct Driver {
    shared_core: Arc<SharedCore>,
    wal: Wal,
    checkpoints: Checkpoints,
    snapshots: Snapshots,
    compaction: AutoCompaction,
    shared: Arc<SharedState>,
    next_tick: Instant,
    ticks: u64,
    warned: bool,
}

// === impl Driver ===

impl Driver {
    pub(crate) fn new(recovered: Recovered, compaction: AutoCompaction, shared: Arc<SharedState>) -> Self {
        let Recovered { core, wal, checkpoints } = recovered;
        Self {
            shared_core: SharedCore::new(core),
            wal,
            checkpoints,
            snapshots: Snapshots::default(),
            compaction,
            shared,
            next_tick: Instant::now() + TICK,
            ticks: 0,
            warned: false,
        }
    }

    /// The handle by which connections send requests.
    pub(crate) fn handle(&self) -> Handle {
        Handle::new(self.shared_core.clone())
    }

    /// Runs until the store is stopped.
    ///
    /// # Errors
    /// When the disk fails, or the log has an entry that this version cannot apply.
    pub(crate) fn run(mut self) -> Result<(), Stopped> {
        let shared_core = self.shared_core.clone();
        self.run_loop(&shared_core)
    }

    fn run_loop(&mut self, shared_core: &SharedCore) -> Result<(), Stopped> {
        let mut more = true;
        loop {
            let mut locked = shared_core.lock();
            if !more {
                shared_core.wait(&mut locked, self.next_tick);
            }
            if locked.stopping {
                return Ok(());
            }
            more = self.run_once(&mut locked)?;
            let (deliveries, messages) = locked.deliver();
            let audits = locked.core.take_audits();
            // If there is more to do, threads that wait for the lock get it first.
            MutexGuard::unlock_fair(locked);
            audits.iter().for_each(|audit| self.shared.audit(audit));
            deliveries.send();
            self.shared.metrics.sent(messages);
        }
    }

    /// One iteration: tick, write, apply, checkpoint. Returns true if there is more to do at once.
    fn run_once(&mut self, locked: &mut MutexGuard<'_, LockedCore>) -> Result<bool, Stopped> {
        let disk = |error: DiskError| Stopped::Disk(Box::new(error));
        if Instant::now() >= self.next_tick {
            self.next_tick = Instant::now() + TICK;
            self.tick(locked);
        }
        let mut more = self.write(locked).map_err(disk)?;
        if let Some(error) = locked.core.stopped() {
            return Err(Stopped::Log(Box::new(error.clone())));
        }
        more |= locked.core.run_background_work();
        // Before responses are sent, so that a client that was refused already sees the alarm.
        self.shared.observe(&locked.core, None);
        more |= self.advance_copies(locked).map_err(disk)?;
        Ok(more)
    }

    fn tick(&mut self, locked: &mut LockedCore) {
        let now = locked.now();
        locked.core.handle_tick(now);
        if let Some(revision) = self.compaction.due(Instant::now(), locked.core.state().store.revision()) {
            tracing::info!(revision, "compacting automatically");
            locked.core.compact_automatically(revision);
        }
        self.ticks = self.ticks.wrapping_add(1);
        let counted = self.ticks % TICKS_A_COUNT == 1;
        self.shared.observe(&locked.core, counted.then(|| self.wal.segments()));
        self.warn_without_compaction(locked);
        self.check_disk_space(locked);
    }

    /// Writes what was proposed, and applies what is committed by that. Returns true if it synced, and so may have more
    /// to write.
    fn write(&mut self, locked: &mut MutexGuard<'_, LockedCore>) -> Result<bool, DiskError> {
        let mut synced = false;
        // Requests that arrive during the sync wait for the next iteration, so that finished ones are answered first.
        while !synced && let Some(write) = locked.core.next_write() {
            if let Some(indices) = &write.entries {
                let entries = indices.clone().filter_map(|index| locked.core.entry(index));
                self.wal.append_entries(
                    entries.map(|entry| (entry.index, entry.term, entry.entry_type as u8, [&entry.data[..]])),
                );
            }
            if let Some(hard_state) = &write.hard_state {
                let &raft::eraftpb::HardState { term, vote, commit } = hard_state;
                self.wal.set_vote(Vote { term, vote, commit });
            }
            // The commit index can be derived from the entries, so it alone does not need a sync.
            if write.entries.is_some() || write.must_sync {
                let began = Instant::now();
                MutexGuard::unlocked(locked, || self.wal.sync())?;
                self.shared.metrics.synced(began.elapsed());
                synced = true;
            }
            let now = locked.now();
            locked.core.write_done(now);
            // Checked after each write: a fast client could fill the remaining space before the next tick.
            self.check_disk_space(locked);
        }
        Ok(synced)
    }

    /// Continues the checkpoint by a few frames, and starts the next snapshot. Returns true if there is more to do at
    /// once.
    fn advance_copies(&mut self, locked: &mut LockedCore) -> Result<bool, DiskError> {
        let now = Instant::now();
        locked.snapshots.drain(..).for_each(|parts| self.snapshots.enqueue(parts));
        self.snapshots.start_next(&self.shared_core, &self.shared);
        match self.checkpoints.finished(now, &mut locked.core)? {
            Some(CheckpointOutcome::Written(index)) => self.wal.release(index)?,
            Some(CheckpointOutcome::NoRoom) => locked.core.raise_no_space(),
            None => {}
        }
        if self.checkpoints.is_writing() {
            return Ok(self.checkpoints.send_next_frame(&mut locked.core));
        }
        if self.checkpoints.is_due(now, locked.core.state().applied, self.wal.segments()) {
            self.checkpoints.begin(&mut locked.core)?;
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
