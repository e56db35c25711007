//! Prepares the next segment while the active one has space, and removes segments that a checkpoint made superfluous.
//! Both need slow syncs, so a thread does them.
//!
//! A spare segment is a file of synced zeros named `spare`, or `spare.tmp` while it is being prepared. After a restart
//! both are discarded. The oldest released segment becomes the next spare: its blocks are allocated already, and
//! overwriting them with zeros ensures that its old records are never read again.

use std::path::{Path, PathBuf};
use std::thread::JoinHandle;

use super::{Prepare, WalOptions};
use crate::disk::DiskError;
use crate::disk::files::{DiskFile, Mode, SharedFiles};

/// Prepares and removes the segments of one log.
#[derive(Debug)]
pub(super) struct Housekeeping {
    segments: SegmentDir,
    by: Prepare,
    state: State,
    /// Segments to remove, oldest first.
    released: Vec<PathBuf>,
    /// The last failure. Nothing is retried before it was read, or another segment was released.
    failure: Option<DiskError>,
}

/// A file of synced zeros.
pub(super) struct Spare {
    pub(super) file: Box<dyn DiskFile>,
    pub(super) path: PathBuf,
}

/// On failure: the error, and the segments that still have to be removed.
type Outcome = Result<(), (DiskError, Vec<PathBuf>)>;

/// The directory of the log, and the paths of the spare segment.
#[derive(Debug, Clone)]
struct SegmentDir {
    files: SharedFiles,
    dir: PathBuf,
    spare: PathBuf,
    unfinished: PathBuf,
    capacity: u64,
}

#[derive(Debug)]
enum State {
    /// No spare.
    Bare,
    /// A thread is working. There is a spare if it succeeds.
    Working(JoinHandle<Outcome>),
    /// There is a spare.
    Ready,
}

// === impl Housekeeping ===

impl Housekeeping {
    pub(super) fn new(files: &SharedFiles, dir: &Path, options: &WalOptions) -> Self {
        let segments = SegmentDir {
            files: files.clone(),
            dir: dir.to_owned(),
            spare: dir.join("spare"),
            unfinished: dir.join("spare.tmp"),
            capacity: options.segment_bytes,
        };
        Self { segments, by: options.prepare, state: State::Bare, released: Vec::new(), failure: None }
    }

    /// Removes what an earlier process left. Its spare is not trusted, because it may have a header already.
    pub(super) fn sweep(&self) -> Result<(), DiskError> {
        self.segments.remove_if_there(&self.segments.spare)?;
        self.segments.remove_if_there(&self.segments.unfinished)
    }

    /// Prepares a spare, unless there is one or one is being prepared.
    pub(super) fn prepare(&mut self) {
        if self.wants_spare() && self.failure.is_none() {
            self.start();
        }
    }

    /// Schedules segments for removal, oldest first.
    pub(super) fn release(&mut self, segments: impl Iterator<Item = PathBuf>) {
        self.released.extend(segments);
        self.failure = None;
        self.tidy();
    }

    /// Removes segments that were released while the thread was busy.
    pub(super) fn tidy(&mut self) {
        self.collect();
        if !self.released.is_empty() && self.failure.is_none() && !matches!(self.state, State::Working(_)) {
            self.start();
        }
    }

    /// Returns a spare of exactly this capacity. Waits for the thread if it is working.
    pub(super) fn take(&mut self, capacity: u64) -> Result<Spare, DiskError> {
        self.join();
        let ready = matches!(std::mem::replace(&mut self.state, State::Bare), State::Ready);
        if !ready || capacity != self.segments.capacity {
            self.segments.remove_if_there(&self.segments.spare)?;
            self.segments.prepare(capacity)?;
        }
        let spare = &self.segments.spare;
        let file = self.segments.files.open(spare, Mode::Write).map_err(DiskError::io("open", spare))?;
        Ok(Spare { file, path: spare.clone() })
    }

    pub(super) fn has_spare(&mut self) -> bool {
        self.collect();
        matches!(self.state, State::Ready)
    }

    /// Returns the latest failure. The work is retried after this.
    pub(super) fn take_failure(&mut self) -> Option<DiskError> {
        self.collect();
        self.failure.take()
    }

    fn start(&mut self) {
        let (segments, released, spare) =
            (self.segments.clone(), std::mem::take(&mut self.released), self.wants_spare());
        let work = move || segments.work(released, spare);
        if self.by != Prepare::Thread {
            return self.ended(work());
        }
        match std::thread::Builder::new().name("wal-housekeeping".into()).spawn(work) {
            Ok(thread) => self.state = State::Working(thread),
            Err(source) => self.failure = Some(DiskError::io("start a thread for", &self.segments.dir)(source)),
        }
    }

    fn wants_spare(&self) -> bool {
        matches!(self.state, State::Bare) && self.by != Prepare::WhenNeeded
    }

    /// Takes the result of a thread that has ended.
    fn collect(&mut self) {
        if matches!(&self.state, State::Working(thread) if thread.is_finished()) {
            self.join();
        }
    }

    /// Waits for the thread if one is at work.
    pub(super) fn join(&mut self) {
        match std::mem::replace(&mut self.state, State::Bare) {
            State::Working(thread) => {
                let panicked =
                    || DiskError::io("tidy", &self.segments.dir)(std::io::Error::other("the thread panicked"));
                let result = thread.join().unwrap_or_else(|_| Err((panicked(), Vec::new())));
                self.ended(result);
            }
            other => self.state = other,
        }
    }

    fn ended(&mut self, outcome: Outcome) {
        match outcome {
            Ok(()) if self.by == Prepare::WhenNeeded => {}
            Ok(()) => self.state = State::Ready,
            Err((failure, mut kept)) => {
                // Put back in front: if a later segment were removed first, the log would have a gap.
                kept.append(&mut self.released);
                (self.released, self.state, self.failure) = (kept, State::Bare, Some(failure));
            }
        }
    }
}

impl Drop for Housekeeping {
    fn drop(&mut self) {
        // The result does not matter, but the thread must have ended: another process may lock the directory next.
        self.join();
    }
}

// === impl SegmentDir ===

impl SegmentDir {
    /// Prepares a spare if one is wanted, and removes the released segments.
    fn work(&self, released: Vec<PathBuf>, spare: bool) -> Outcome {
        let mut removed = 0;
        let result = self.recycle(&released, spare, &mut removed);
        result.map_err(|failure| (failure, released[removed..].to_vec()))
    }

    /// Counts in `removed` the segments that are durably removed.
    fn recycle(&self, released: &[PathBuf], spare: bool, removed: &mut usize) -> Result<(), DiskError> {
        if spare {
            let oldest = released.first();
            if let Some(oldest) = oldest {
                self.rename_if_there(oldest, &self.unfinished)?;
            }
            self.prepare(self.capacity)?;
            *removed += oldest.iter().count();
        }
        for segment in &released[*removed..] {
            self.remove_if_there(segment)?;
            // One at a time: if two removals were not synced, a crash could undo only the earlier one and leave a gap.
            self.sync_dir()?;
            *removed += 1;
        }
        Ok(())
    }

    /// Writes and syncs `capacity` zeros, over the blocks of a released segment if there are some, then names the file.
    fn prepare(&self, capacity: u64) -> Result<(), DiskError> {
        let path = &self.unfinished;
        let mut file = match self.files.open(path, Mode::Write) {
            Ok(file) => {
                // Sync the rename before overwriting the file: until then a crash could restore the old name, and the
                // file would belong to the log again.
                self.sync_dir()?;
                file
            }
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                self.files.open(path, Mode::CreateNew).map_err(DiskError::io("create", path))?
            }
            Err(error) => return Err(DiskError::io("open", path)(error)),
        };
        file.zero_fill(capacity).map_err(DiskError::io("fill with zeros", path))?;
        // Sync the zeros now: otherwise the sync of the segment header would have to write them while clients wait.
        file.sync_data().map_err(DiskError::io("sync", path))?;
        self.files.rename(path, &self.spare).map_err(DiskError::io("rename", path))
    }

    fn sync_dir(&self) -> Result<(), DiskError> {
        self.files.sync_dir(&self.dir).map_err(DiskError::io("sync", &self.dir))
    }

    fn rename_if_there(&self, from: &Path, to: &Path) -> Result<(), DiskError> {
        match self.files.rename(from, to) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(DiskError::io("rename", from)(error)),
            _ => Ok(()),
        }
    }

    fn remove_if_there(&self, path: &Path) -> Result<(), DiskError> {
        match self.files.remove(path) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(DiskError::io("remove", path)(error)),
            _ => Ok(()),
        }
    }
}
