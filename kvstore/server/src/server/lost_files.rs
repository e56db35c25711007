//! Notices a data directory that is emptied, replaced or robbed of a file under the running store, whose writes to its open log would succeed all the same.
//!
//! The store then neither stops nor writes its files again: memory may have the last copy of the data, and the directory may
//! already belong to a restore. The looks have a thread of their own, because a disk that hangs may hold them up.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::mpsc::{self, RecvTimeoutError},
    time::Duration,
};

use crate::{disk::NeededSegments, driver::Handle};

pub(super) const EVERY: Duration = Duration::from_millis(500);
/// Two looks, and the time of a third to spare.
pub(super) const NOTICED_WITHIN: Duration = EVERY.saturating_mul(3);

/// Dropping it ends the thread.
pub(super) struct Watcher {
    _stop: mpsc::Sender<()>,
}

/// The folder of the log or of the checkpoints.
struct Folder {
    path: PathBuf,
    /// While it is open, no other folder gets its inode.
    original: File,
    has_had_files: bool,
}

impl Watcher {
    pub(super) fn start(data_dir: &Path, segments: NeededSegments, handle: Handle) -> io::Result<Self> {
        let log = data_dir.join("wal");
        let mut folders = [Folder::open(log.clone())?, Folder::open(data_dir.join("checkpoints"))?];
        let (stop, stopped) = mpsc::channel();
        let goes_on = move || stopped.recv_timeout(EVERY) == Err(RecvTimeoutError::Timeout);
        std::thread::Builder::new().name("store-files".to_owned()).spawn(move || {
            // A list may miss a file that is renamed meanwhile.
            let mut misses = 0;
            while misses < 2 {
                if !goes_on() {
                    return;
                }
                let is_lost = folders.iter_mut().any(Folder::is_lost) || segments.is_any_missing(&log);
                misses = if is_lost { misses + 1 } else { 0 };
            }
            tracing::error!("files of the data directory are gone: save a snapshot before this member stops");
            // Again and again, since somebody may disarm the alarm.
            handle.report_lost_files();
            while goes_on() {
                handle.report_lost_files();
            }
        })?;
        Ok(Self { _stop: stop })
    }
}

impl Folder {
    fn open(path: PathBuf) -> io::Result<Self> {
        let mut folder = Self { original: File::open(&path)?, path, has_had_files: false };
        folder.has_had_files = folder.has_files()?;
        Ok(folder)
    }

    /// Other errors are the disk's, which the next write meets too.
    fn is_lost(&mut self) -> bool {
        self.look().unwrap_or_else(|error| error.kind() == io::ErrorKind::NotFound)
    }

    fn look(&mut self) -> io::Result<bool> {
        let (original, present) = (self.original.metadata()?, fs::metadata(&self.path)?);
        let has_files = self.has_files()?;
        self.has_had_files |= has_files;
        Ok((original.dev(), original.ino()) != (present.dev(), present.ino()) || (self.has_had_files && !has_files))
    }

    fn has_files(&self) -> io::Result<bool> {
        Ok(fs::read_dir(&self.path)?.flatten().any(|file| crate::disk::holds_data(&file.file_name().to_string_lossy())))
    }
}
