//! Writes checkpoints. The driver takes one frame per iteration from the core, and another thread writes it, so writes
//! of clients do not wait for it.

use std::{
    sync::mpsc::{self, Receiver, SyncSender, TrySendError},
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use tokio::sync::oneshot;

use super::SnapshotInbox;
use crate::{
    core::{Core, state::State},
    disk::{CheckpointWriter, DataDir, DiskError, Identity, Wal},
};

/// A checkpoint waits until the WAL has more segments than this, and two thirds of the state's size. So checkpoints write at most
/// one and a half times what the WAL does, and a start replays less than it loads.
const SEGMENTS: usize = 4;
/// Frames that may wait for the disk.
const FRAMES: usize = 4;
/// Delay after a checkpoint that failed on a full disk, because every attempt costs as much as a checkpoint.
const AGAIN_AFTER: Duration = Duration::from_secs(10);

/// The checkpoint directory, and the checkpoint in progress.
#[derive(Debug)]
pub(crate) struct Checkpoints {
    dir: DataDir,
    identity: Identity,
    /// Log index of the last checkpoint.
    last: u64,
    /// When to try again, if the last one had no room.
    not_before: Option<Instant>,
    writing: Option<InProgress>,
}

/// Messages to the writing thread. If the channel closes without `End`, the store is stopping and the checkpoint is
/// discarded.
#[derive(Debug)]
enum Part {
    Frame(Vec<u8>),
    End,
}

#[derive(Debug)]
struct InProgress {
    index: u64,
    /// `None` once all frames were sent.
    parts: Option<SyncSender<Part>>,
    /// A part that did not fit into the full channel.
    waiting: Option<Part>,
    thread: Option<JoinHandle<Result<(), DiskError>>>,
    /// It is dropped with the rest, which tells its receiver of the end.
    _awaited_by: Option<oneshot::Sender<()>>,
}

/// Result of a checkpoint.
#[derive(Debug)]
pub(super) enum CheckpointOutcome {
    /// Written. The WAL up to this index can be removed.
    Written(u64),
    /// The disk was full. The WAL still has everything; the next attempt may succeed.
    NoRoom,
}

// === impl Checkpoints ===

impl Checkpoints {
    pub(super) fn new(dir: DataDir, identity: Identity, last: u64) -> Self {
        Self { dir, identity, last, not_before: None, writing: None }
    }

    pub(super) fn dir(&self) -> &DataDir {
        &self.dir
    }

    pub(super) fn inbox(&self, cluster: u64) -> SnapshotInbox {
        SnapshotInbox {
            cluster,
            files: self.dir.files().clone(),
            dir: self.dir.checkpoints().to_owned(),
            identity: self.identity,
        }
    }

    /// The leader's snapshot becomes the last checkpoint. Waits until the one in progress is discarded or complete.
    pub(super) fn give_way(&mut self, index: u64) {
        (self.writing, self.last, self.not_before) = (None, index, None);
    }

    pub(super) fn is_due(&self, now: Instant, state: &State, wal: &Wal) -> bool {
        let is_long = wal.segments() > SEGMENTS && wal.sealed_bytes() >= state.size() / 3 * 2;
        state.applied > self.last && self.not_before.map_or(is_long, |not_before| now >= not_before)
    }

    pub(super) fn lacks_room(&self) -> bool {
        self.not_before.is_some()
    }

    pub(super) fn is_idle(&self) -> bool {
        self.writing.is_none()
    }

    /// Whether frames remain to be sent to the thread.
    pub(super) fn is_writing(&self) -> bool {
        self.writing.as_ref().is_some_and(|writing| writing.parts.is_some())
    }

    /// Starts a checkpoint, unless one is still being written.
    ///
    /// # Errors
    /// When the disk fails. A full disk is reported by [`finished`](Self::finished).
    pub(super) fn begin(&mut self, core: &mut Core, awaited_by: Option<oneshot::Sender<()>>) -> Result<(), DiskError> {
        if self.writing.is_some() {
            return Ok(());
        }
        let (files, dir, identity) = (self.dir.files().clone(), self.dir.checkpoints().to_owned(), self.identity);
        let (index, term) = core.begin_checkpoint();
        let (parts, taken) = mpsc::sync_channel(FRAMES);
        let thread = thread::Builder::new()
            .name("checkpoint".to_owned())
            .spawn(move || write(CheckpointWriter::create(files, &dir, identity, index, term)?, &taken))
            .map_err(DiskError::io("start a thread to write", self.dir.checkpoints()))?;
        tracing::debug!(index, "a checkpoint begins");
        self.writing = Some(InProgress {
            index,
            parts: Some(parts),
            waiting: None,
            thread: Some(thread),
            _awaited_by: awaited_by,
        });
        Ok(())
    }

    /// Sends the next frame to the thread. Returns true if another can follow at once.
    pub(super) fn send_next_frame(&mut self, core: &mut Core) -> bool {
        let Some(writing) = &mut self.writing else { return false };
        let Some(parts) = &writing.parts else { return false };
        let next = || core.next_frame().map_or(Part::End, Part::Frame);
        let part = writing.waiting.take().unwrap_or_else(next);
        let is_end = matches!(part, Part::End);
        match parts.try_send(part) {
            Ok(()) if is_end => {
                writing.parts = None;
                false
            }
            Ok(()) => true,
            // The disk is slower than we are: retry in the next iteration, after the tick or the next request.
            Err(TrySendError::Full(part)) => {
                writing.waiting = Some(part);
                false
            }
            Err(TrySendError::Disconnected(_)) => {
                writing.parts = None;
                core.end_checkpoint();
                false
            }
        }
    }

    /// The result of a checkpoint that has ended; returned once.
    ///
    /// # Errors
    /// When the checkpoint could not be written. The WAL would grow without limit, so the store must stop.
    pub(super) fn finished(&mut self, now: Instant, core: &mut Core) -> Result<Option<CheckpointOutcome>, DiskError> {
        let Some(writing) = self.writing.take_if(|writing| writing.has_ended()) else { return Ok(None) };
        if writing.parts.is_some() {
            core.end_checkpoint();
        }
        let index = writing.index;
        match writing.join() {
            Ok(()) => {
                (self.last, self.not_before) = (index, None);
                tracing::info!(index, "a checkpoint was written");
                Ok(Some(CheckpointOutcome::Written(index)))
            }
            Err(error) if error.is_full() => {
                tracing::error!(error = &error as &dyn std::error::Error, "the disk has no space for a checkpoint");
                self.not_before = Some(now + AGAIN_AFTER);
                Ok(Some(CheckpointOutcome::NoRoom))
            }
            Err(error) => Err(error),
        }
    }
}

// === impl InProgress ===

impl InProgress {
    fn has_ended(&self) -> bool {
        self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }

    fn join(mut self) -> Result<(), DiskError> {
        let panicked = || {
            let error = std::io::Error::other("the thread ended by a mistake in it");
            Err(DiskError::io("write", "the checkpoint".as_ref())(error))
        };
        self.thread.take().map_or(Ok(()), |thread| thread.join().unwrap_or_else(|_| panicked()))
    }
}

impl Drop for InProgress {
    fn drop(&mut self) {
        // Without `End` the thread removes the unfinished file. Wait for it: another process may lock the directory
        // next.
        self.parts = None;
        if let Some(thread) = self.thread.take() {
            // Nobody needs the result.
            drop(thread.join());
        }
    }
}

fn write(mut writer: CheckpointWriter, parts: &Receiver<Part>) -> Result<(), DiskError> {
    for part in parts {
        match part {
            Part::Frame(frame) => writer.write(&frame)?,
            Part::End => return writer.finish(),
        }
    }
    Ok(())
}
