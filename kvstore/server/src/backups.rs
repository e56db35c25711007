//! Scheduled snapshots. Each file is named by the time it was taken, verified before it counts, and the oldest files
//! are removed. They contain every key and all password hashes, so only their owner can read them.

mod schedule;

use std::{
    fs,
    io::Write,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use crate::{
    driver::Handle,
    private_file::{self, PrivateFile},
    snapshot,
};
pub(crate) use schedule::Schedule;

/// Parts of a snapshot that may wait to be written to the file.
const PARTS: usize = 64;
/// Snapshots that stay beyond [`BackupDir::keep`], because the next one has a lower revision.
const MAX_SETBACKS: usize = 3;
const PREFIX: &str = "snapshot-";
const SUFFIX: &str = ".db";
/// Name that earlier releases gave to an unfinished snapshot.
const OLD_PART: &str = "snapshot.part";

/// Schedule of snapshots.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Backups {
    pub dir: BackupDir,
    pub every: Duration,
}

/// A directory of snapshots.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupDir {
    pub path: PathBuf,
    /// Number of snapshots to keep; older ones are removed.
    pub keep: usize,
}

impl BackupDir {
    /// Creates the directory, removes unfinished snapshots, and makes snapshots of earlier releases private.
    ///
    /// # Errors
    /// When the directory cannot be made or changed.
    pub fn prepare(&self) -> std::io::Result<()> {
        if let Some(above) = self.path.parent() {
            fs::create_dir_all(above)?;
        }
        if !self.path.is_dir() {
            fs::DirBuilder::new().mode(0o700).create(&self.path)?;
        }
        for entry in fs::read_dir(&self.path)? {
            let entry = entry?;
            let name = entry.file_name();
            if name.to_str().is_some_and(|name| name == OLD_PART || private_file::is_part(name)) {
                fs::remove_file(entry.path())?;
            }
        }
        for path in saved(&self.path)? {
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

    /// Those from a clock that was ahead do not count.
    fn age_of_newest(&self) -> Option<Duration> {
        let age = |path: PathBuf| path.metadata().ok()?.modified().ok()?.elapsed().ok();
        saved(&self.path).ok()?.into_iter().filter_map(age).min()
    }

    /// A file for the next snapshot. Snapshots beyond a number that has been lowered go first, since they may fill the disk.
    ///
    /// # Errors
    /// When the directory cannot be written to.
    pub fn begin(&self) -> std::io::Result<PrivateFile> {
        self.prune(&self.path_at_present(i64::MAX))?;
        PrivateFile::create_in(&self.path)
    }

    /// Verifies the snapshot, gives it its name, and removes the oldest ones.
    ///
    /// # Errors
    /// When the snapshot is not whole, or the disk fails.
    pub fn finish(&self, file: PrivateFile) -> std::io::Result<PathBuf> {
        let summary = snapshot::summary(file.path()).map_err(std::io::Error::other)?;
        let path = self.path_at_present(summary.revision);
        file.keep(&path)?;
        self.prune(&path)?;
        Ok(path)
    }

    fn path_at_present(&self, revision: i64) -> PathBuf {
        let taken = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
        self.path.join(format!("{PREFIX}{taken:014}-{revision}{SUFFIX}"))
    }

    fn take(&self, handle: &Handle) -> std::io::Result<PathBuf> {
        let mut file = self.begin()?;
        let (sender, mut parts) = tokio::sync::mpsc::channel(PARTS);
        handle.snapshot(sender);
        while let Some(piece) = parts.blocking_recv() {
            let (bytes, _) = piece.map_err(|failure| std::io::Error::other(failure.to_string()))?;
            file.write_all(&bytes)?;
        }
        self.finish(file)
    }

    /// File names begin with the time. Those with a later one than the `newest` are of another clock, and go first.
    fn prune(&self, newest: &Path) -> std::io::Result<()> {
        let mut names = saved(&self.path)?;
        names.sort_unstable();
        let up_to_newest = names.partition_point(|name| name.as_path() <= newest);
        names.rotate_left(up_to_newest);
        let surplus = names.len().saturating_sub(self.keep.max(1));
        // After a restore or an empty start, the last snapshot before it is the only way back.
        let before_setbacks = names.windows(2).filter(|pair| revision_of(&pair[1]) < revision_of(&pair[0]));
        let spared: Vec<&PathBuf> = before_setbacks.map(|pair| &pair[0]).rev().take(MAX_SETBACKS).collect();
        names[..surplus].iter().filter(|name| !spared.contains(name)).try_for_each(fs::remove_file)
    }
}

fn revision_of(snapshot: &Path) -> Option<i64> {
    snapshot.file_stem()?.to_str()?.rsplit_once('-')?.1.parse().ok()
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
        let backups = BackupDir { path: dir.path().join("a/b"), keep: 1 };
        backups.prepare().unwrap();
        let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode(&backups.path), 0o700);
        let path = |name: &str| backups.path.join(name);
        for name in ["snapshot-00000000000001-5.db", "snapshot.part", ".causeway-12.part", "notes"] {
            fs::write(path(name), "").unwrap();
            fs::set_permissions(path(name), fs::Permissions::from_mode(0o644)).unwrap();
        }
        backups.prepare().unwrap();
        assert_eq!(mode(&path("snapshot-00000000000001-5.db")), 0o600);
        assert_eq!(mode(&path("notes")), 0o644, "it is not ours");
        assert_eq!(fs::read_dir(&backups.path).unwrap().count(), 2);
    }

    /// Regression: those of a store that had begun empty pushed out all that had the data.
    #[test]
    fn the_last_one_before_a_setback_stays_until_the_store_is_past_it() {
        let dir = tempfile::tempdir().unwrap();
        let backups = BackupDir { path: dir.path().to_owned(), keep: 2 };
        let mut time = 0;
        let mut save = |revisions: &[i64]| {
            for revision in revisions {
                time += 1;
                let path = backups.path.join(format!("snapshot-{time:014}-{revision}.db"));
                fs::write(&path, "").unwrap();
                backups.prune(&path).unwrap();
            }
            let mut found = saved(&backups.path).unwrap();
            found.sort();
            Vec::from_iter(found.iter().filter_map(|path| revision_of(path)))
        };
        assert_eq!(save(&[400, 500, 1, 17, 19, 30]), [500, 19, 30]);
        assert_eq!(save(&[600, 700, 800]), [700, 800]);
    }

    /// Regression: a full disk stayed full after the number was lowered, because only a new snapshot removed any.
    #[test]
    fn a_lower_number_makes_room_before_the_next_snapshot() {
        let dir = tempfile::tempdir().unwrap();
        let backups = BackupDir { path: dir.path().to_owned(), keep: 2 };
        let path = |time: u8| backups.path.join(format!("snapshot-{time:014}-5.db"));
        (1..=4).for_each(|time| fs::write(path(time), "").unwrap());
        for _failure in 0..2 {
            drop(backups.begin().unwrap());
            assert_eq!([1, 2, 3, 4].map(|time| path(time).exists()), [false, false, true, true]);
        }
    }

    /// Regression: after the clock had been ahead, each new snapshot was removed at once.
    #[test]
    fn the_newest_is_kept_whatever_the_clock_once_said() {
        let dir = tempfile::tempdir().unwrap();
        let backups = BackupDir { path: dir.path().to_owned(), keep: 2 };
        let path = |time: u8| backups.path.join(format!("snapshot-{time:014}-5.db"));
        for (time, kept) in [(90, [90].as_slice()), (91, &[90, 91]), (10, &[10, 91]), (11, &[10, 11]), (12, &[11, 12])]
        {
            fs::write(path(time), "").unwrap();
            backups.prune(&path(time)).unwrap();
            let mut found = saved(&backups.path).unwrap();
            found.sort();
            assert_eq!(found, Vec::from_iter(kept.iter().map(|time| path(*time))));
        }
    }
}
