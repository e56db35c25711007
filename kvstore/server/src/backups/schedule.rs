//! When snapshots are taken, and what the member's status says of them.
//!
//! The directory may be a network mount that hangs. So each use of it has a thread of its own, for which the store's start and
//! stop wait only a moment.

use std::{
    io,
    sync::mpsc::{self, Receiver, RecvTimeoutError, Sender},
    thread::{self, JoinHandle},
    time::Duration,
};

use prometheus::IntGauge;

use super::{BackupDir, Backups};
use crate::driver::Handle;

/// Until the first snapshot of a directory, and until the next attempt after a failure.
const SOON: Duration = Duration::from_secs(60);
/// How long the store's start waits for the directory, so that its first status is true.
const AT_START: Duration = Duration::from_secs(2);
/// How long its stop waits, so that an unfinished snapshot is removed.
const AT_STOP: Duration = Duration::from_secs(1);
/// A snapshot that takes longer, and a second more for each [`BYTES_A_SECOND`], counts as failed until it ends.
const PATIENCE: Duration = Duration::from_secs(15);
const BYTES_A_SECOND: u64 = 5_000_000;

/// Runs until it is dropped.
pub(crate) struct Schedule {
    events: Sender<Event>,
    thread: Option<JoinHandle<()>>,
}

enum Event {
    /// A use of the directory has ended.
    Ended,
    Stop,
}

struct Scheduler {
    dir: BackupDir,
    every: Duration,
    handle: Handle,
    has_failed: IntGauge,
    events: Receiver<Event>,
    to_self: Sender<Event>,
}

/// Reports the end of its thread, also after a panic.
struct EndOnDrop(Sender<Event>);

// === impl Schedule ===

impl Schedule {
    /// A directory that cannot be used is among the errors of the member's status: it must not keep the store from serving.
    ///
    /// # Errors
    /// When the system has no more threads.
    pub(crate) fn start(backups: Backups, handle: Handle, has_failed: IntGauge) -> io::Result<Self> {
        let Backups { dir, every } = backups;
        let (to_scheduler, events) = mpsc::channel();
        let (is_reported, reported) = mpsc::channel();
        let scheduler = Scheduler { dir, every, handle, has_failed, events, to_self: to_scheduler.clone() };
        let run = move || {
            scheduler.run(is_reported);
        };
        let thread = thread::Builder::new().name("store-backups".to_owned()).spawn(run)?;
        reported.recv_timeout(AT_START).ok();
        Ok(Self { events: to_scheduler, thread: Some(thread) })
    }
}

impl Drop for Schedule {
    fn drop(&mut self) {
        self.events.send(Event::Stop).ok();
        if let Some(thread) = self.thread.take() {
            // A thread that panicked has ended as well.
            drop(thread.join());
        }
    }
}

// === impl Scheduler ===

impl Scheduler {
    /// Returns when the store stops.
    fn run(self, is_reported: Sender<()>) -> Option<()> {
        let prepared = self.attempt(AT_START, |dir| dir.prepare().map(|()| dir.age_of_newest()))?;
        drop(is_reported);
        let mut is_prepared = prepared.is_ok();
        // A store that restarts more often than that must make its backups too.
        let age = prepared.ok().flatten();
        let mut pause = age.map_or(self.every.min(SOON), |age| self.every.saturating_sub(age));
        let mut saved_revision = None;
        while matches!(self.events.recv_timeout(pause), Err(RecvTimeoutError::Timeout)) {
            pause = self.every.min(SOON);
            // A directory that vanishes later is not made again: its volume may be unmounted.
            is_prepared = is_prepared || self.attempt(PATIENCE, BackupDir::prepare)?.is_ok();
            let revision = self.handle.revision();
            // A member without a leader learns nothing, and copies of its last state would push all earlier ones out.
            let is_stuck = self.handle.leader() == 0 && saved_revision == Some(revision);
            if !is_prepared || is_stuck {
                continue;
            }
            let handle = self.handle.clone();
            let patience = PATIENCE + Duration::from_secs(handle.size() / BYTES_A_SECOND);
            if let Ok(path) = self.attempt(patience, move |dir| dir.take(&handle))? {
                tracing::info!(path = %path.display(), "a snapshot was saved");
                pause = self.every;
                saved_revision = Some(revision);
            }
        }
        None
    }

    /// Runs `work` to its end, however long that takes, and reports how it goes. Returns `None` if the store stops first.
    fn attempt<T: Send + 'static>(
        &self,
        patience: Duration,
        work: impl FnOnce(&BackupDir) -> io::Result<T> + Send + 'static,
    ) -> Option<io::Result<T>> {
        let (dir, end) = (self.dir.clone(), EndOnDrop(self.to_self.clone()));
        let worker = thread::Builder::new().name("store-backup".to_owned()).spawn(move || {
            let _end = end;
            work(&dir)
        });
        let event = self.events.recv_timeout(patience).ok().or_else(|| {
            self.report(Some(&io::Error::other(format!("it has not answered for {patience:?}"))));
            self.events.recv().ok()
        });
        let Some(Event::Ended) = event else {
            self.events.recv_timeout(AT_STOP).ok();
            return None;
        };
        let panicked = |_| Err(io::Error::other("its thread has panicked"));
        let result = worker.and_then(|worker| worker.join().unwrap_or_else(panicked));
        self.report(result.as_ref().err());
        Some(result)
    }

    fn report(&self, error: Option<&io::Error>) {
        let dir = self.dir.path.display();
        self.has_failed.set(error.is_some().into());
        self.handle.note_backup(error.map(|error| format!("{dir}: {error}")));
        if let Some(error) = error {
            tracing::error!(%error, %dir, "no snapshot can be saved");
        }
    }
}

impl Drop for EndOnDrop {
    fn drop(&mut self) {
        // The store may have stopped.
        self.0.send(Event::Ended).ok();
    }
}
