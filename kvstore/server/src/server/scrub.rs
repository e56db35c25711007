//! Reads the files of the running store again and again. Damage would otherwise show at the next start, when memory no longer has
//! the data from which they can be written anew.

use std::{
    cell::Cell,
    io,
    path::{Path, PathBuf},
    sync::mpsc::{self, Receiver, RecvTimeoutError},
    time::Duration,
};

use super::lost_files;
use crate::{
    disk::{Checkpoint, DiskError, NeededSegments, SharedFiles},
    driver::Handle,
};

const PAUSE: Duration = Duration::from_secs(1);
/// What is read between two pauses, so that the log's syncs do not wait for the disk.
const BYTES_AT_ONCE: usize = 4 * 1024 * 1024;
/// A segment with entries that are not applied yet outlasts a rewrite.
const REWRITES: usize = 3;

/// Dropping it ends the thread.
pub(super) struct Scrubber {
    _stop: mpsc::Sender<()>,
}

struct Scrub {
    files: SharedFiles,
    data_dir: PathBuf,
    segments: NeededSegments,
    handle: Handle,
    stopped: Receiver<()>,
}

impl Scrubber {
    pub(super) fn start(
        files: SharedFiles,
        data_dir: &Path,
        segments: NeededSegments,
        handle: Handle,
    ) -> io::Result<Self> {
        let (stop, stopped) = mpsc::channel();
        let scrub = Scrub { files, data_dir: data_dir.to_owned(), segments, handle, stopped };
        std::thread::Builder::new().name("store-scrub".to_owned()).spawn(move || scrub.run())?;
        Ok(Self { _stop: stop })
    }
}

impl Scrub {
    fn run(self) {
        let mut rewrites = 0;
        while self.sleep(PAUSE) {
            let Some(error) = self.find_damage() else {
                if std::mem::take(&mut rewrites) > 0 {
                    tracing::warn!("the damaged files are replaced, and nothing is lost; check the disk");
                }
                continue;
            };
            // The directory may have been emptied for a restore, whose files must not be touched.
            if !self.sleep(lost_files::NOTICED_WITHIN) || self.handle.has_lost_files() {
                return;
            }
            let error = &error as &dyn std::error::Error;
            if rewrites == REWRITES {
                tracing::error!(error, "the files stay damaged: save a snapshot before this member stops");
                return self.report_loss();
            }
            tracing::error!(error, "a file is damaged, so the data is written anew from memory");
            self.handle.rewrite_files();
            rewrites += 1;
        }
    }

    /// Files that are gone are the matter of [`lost_files`].
    fn find_damage(&self) -> Option<DiskError> {
        let read = Cell::new(0);
        let pace = |bytes| {
            read.update(|read| read + bytes);
            if read.get() >= BYTES_AT_ONCE {
                read.set(0);
                self.sleep(PAUSE);
            }
        };
        let damage = |verified: Result<(), DiskError>| verified.err().filter(DiskError::is_of_contents);
        damage(Checkpoint::verify(&self.files, &self.data_dir.join("checkpoints"), &pace))
            .or_else(|| damage(self.segments.verify(&self.files, &self.data_dir.join("wal"), &pace)))
    }

    /// Again and again, since somebody may disarm the alarm.
    fn report_loss(&self) {
        self.handle.report_lost_files();
        while self.sleep(lost_files::EVERY) {
            self.handle.report_lost_files();
        }
    }

    /// Returns false if the store has stopped.
    fn sleep(&self, pause: Duration) -> bool {
        self.stopped.recv_timeout(pause) == Err(RecvTimeoutError::Timeout)
    }
}
