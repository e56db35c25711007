//! Detects changes of files without reading them.

use std::{os::unix::fs::MetadataExt, path::PathBuf};

/// Device, inode, modification time and size of a file. They change when the file is written or replaced, also through
/// the symbolic links of a mounted Kubernetes secret.
type Stamp = Option<(u64, u64, i64, i64, u64)>;

#[derive(Debug)]
pub(super) struct WatchedFiles {
    files: Vec<PathBuf>,
    seen: Vec<Stamp>,
}

// === impl WatchedFiles ===

impl WatchedFiles {
    pub(super) fn new(files: Vec<PathBuf>) -> Self {
        let seen = files.iter().map(stamp).collect();
        Self { files, seen }
    }

    /// Returns true once per change.
    pub(super) fn changed(&mut self) -> bool {
        let now: Vec<Stamp> = self.files.iter().map(stamp).collect();
        let changed = now != self.seen;
        self.seen = now;
        changed
    }
}

fn stamp(path: &PathBuf) -> Stamp {
    let of = std::fs::metadata(path).ok()?;
    Some((of.dev(), of.ino(), of.mtime(), of.mtime_nsec(), of.size()))
}
