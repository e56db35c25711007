//! Scheduled snapshots. Each file is named by the time it was taken, verified before it counts, and the oldest files
//! are removed. They contain every key and all password hashes, so only their owner can read them.

use std::{
    fs,
    io::Write,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
    sync::mpsc::{self, RecvTimeoutError},
    thread::JoinHandle,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use crate::{
    driver::Handle,
    private_file::{self, PrivateFile},
    snapshot,
};

/// Parts of a snapshot that may wait to be written to the file.
const PARTS: usize = 64;
const PREFIX: &str = "snapshot-";
const SUFFIX: &str = ".db";
/// Name that earlier releases gave to an unfinished snapshot.
const OLD_PART: &str = "snapshot.part";

/// Schedule of snapshots.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Backups {
    pub dir: PathBuf,
    pub every: Duration,
    /// Number of snapshots to keep; older ones are removed.
    pub keep: usize,
}

/// The thread that takes the snapshots. Runs until this is dropped.
pub(crate) struct Schedule {
    stop: Option<mpsc::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

// === impl Schedule ===

impl Schedule {
    /// # Errors
    /// When the directory cannot be made, or the system has no more threads.
    pub(crate) fn start(backups: Backups, handle: Handle) -> std::io::Result<Self> {
        backups.prepare()?;
        let (stop, stopped) = mpsc::channel();
        let thread = std::thread::Builder::new().name("store-backups".to_owned()).spawn(move || {
            while stopped.recv_timeout(backups.every) == Err(RecvTimeoutError::Timeout) {
                match backups.take(&handle) {
                    Ok(path) => tracing::info!(path = %path.display(), "a snapshot was saved"),
                    // The next attempt may succeed. Old snapshots are removed only after a new one was saved.
                    Err(error) => tracing::error!(error, dir = %backups.dir.display(), "no snapshot could be saved"),
                }
            }
        })?;
        Ok(Self { stop: Some(stop), thread: Some(thread) })
    }
}

impl Drop for Schedule {
    fn drop(&mut self) {
        self.stop = None;
        if let Some(thread) = self.thread.take() {
            // A thread that panicked has ended as well.
            drop(thread.join());
        }
    }
}

// === impl Backups ===

impl Backups {
    /// Creates the directory, removes unfinished snapshots, and makes snapshots of earlier releases private.
    fn prepare(&self) -> std::io::Result<()> {
        if let Some(above) = self.dir.parent() {
            fs::create_dir_all(above)?;
        }
        if !self.dir.is_dir() {
            fs::DirBuilder::new().mode(0o700).create(&self.dir)?;
        }
        for entry in fs::read_dir(&self.dir)? {
            let entry = entry?;
            let name = entry.file_name();
            if name.to_str().is_some_and(|name| name == OLD_PART || private_file::is_part(name)) {
                fs::remove_file(entry.path())?;
            }
        }
        for path in saved(&self.dir)? {
            match private_file::tighten(&path) {
                Ok(true) => {
                    tracing::info!(path = %path.display(), "others could read this snapshot, and no longer can")
                }
                Ok(false) => {}
                Err(error) => tracing::warn!(path = %path.display(), %error, "see who may read this file"),
            }
        }
        Ok(())
    }

    fn take(&self, handle: &Handle) -> Result<PathBuf, String> {
        let shown = |error: std::io::Error| format!("{}: {error}", self.dir.display());
        let (sender, mut parts) = tokio::sync::mpsc::channel(PARTS);
        handle.snapshot(sender);
        let mut file = PrivateFile::create_in(&self.dir).map_err(shown)?;
        while let Some(piece) = parts.blocking_recv() {
            let (bytes, _) = piece.map_err(|failure| failure.to_string())?;
            file.write_all(&bytes).map_err(shown)?;
        }
        let summary = snapshot::summary(file.path()).map_err(|error| error.to_string())?;
        let taken = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
        let path = self.dir.join(format!("{PREFIX}{taken:014}-{}{SUFFIX}", summary.revision));
        file.keep(&path).map_err(shown)?;
        self.prune(&path).map_err(shown)?;
        Ok(path)
    }

    /// File names begin with the time. Those with a later one than the `newest` are of another clock, and go first.
    fn prune(&self, newest: &Path) -> std::io::Result<()> {
        let mut names = saved(&self.dir)?;
        names.sort_unstable();
        let up_to_newest = names.partition_point(|name| name.as_path() <= newest);
        names.rotate_left(up_to_newest);
        let surplus = names.len().saturating_sub(self.keep.max(1));
        names[..surplus].iter().try_for_each(fs::remove_file)
    }
}

/// Paths of the snapshots in the directory. Other files there are not ours.
fn saved(dir: &Path) -> std::io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name();
        if name.to_str().is_some_and(|name| name.starts_with(PREFIX) && name.ends_with(SUFFIX)) {
            found.push(entry.path());
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn what_earlier_releases_left_open_is_closed() {
        let dir = tempfile::tempdir().unwrap();
        let backups = Backups { dir: dir.path().join("a/b"), every: Duration::from_secs(1), keep: 1 };
        backups.prepare().unwrap();
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode(&backups.dir), 0o700);
        let path = |name: &str| backups.dir.join(name);
        for name in ["snapshot-00000000000001-5.db", "snapshot.part", ".causeway-12.part", "notes"] {
            fs::write(path(name), "").unwrap();
            fs::set_permissions(path(name), fs::Permissions::from_mode(0o644)).unwrap();
        }
        backups.prepare().unwrap();
        assert_eq!(mode(&path("snapshot-00000000000001-5.db")), 0o600);
        assert_eq!(mode(&path("notes")), 0o644, "it is not ours");
        assert_eq!(fs::read_dir(&backups.dir).unwrap().count(), 2);
    }

    /// Regression: after the clock had been ahead, each new snapshot was removed at once.
    #[test]
    fn the_newest_is_kept_whatever_the_clock_once_said() {
        let dir = tempfile::tempdir().unwrap();
        let backups = Backups { dir: dir.path().to_owned(), every: Duration::from_secs(1), keep: 2 };
        let path = |time: u8| backups.dir.join(format!("snapshot-{time:014}-5.db"));
        for (time, kept) in [(90, [90].as_slice()), (91, &[90, 91]), (10, &[10, 91]), (11, &[10, 11]), (12, &[11, 12])]
        {
            fs::write(path(time), "").unwrap();
            backups.prune(&path(time)).unwrap();
            let mut found = saved(&backups.dir).unwrap();
            found.sort();
            assert_eq!(found, Vec::from_iter(kept.iter().map(|time| path(*time))));
        }
    }
}
