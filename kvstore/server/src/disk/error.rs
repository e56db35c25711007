//! Errors of the storage layer: the file, the problem, and the solution.

use std::io;
use std::path::{Path, PathBuf};

use super::Identity;

/// An error of `disk`. The process must not retry after one, except after a full disk while it writes a checkpoint.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DiskError {
    /// An error of the operating system.
    #[error("cannot {action} {}", path.display())]
    Io {
        /// The failed action: a verb.
        action: &'static str,
        /// The path.
        path: PathBuf,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// Damage that a lost sync cannot explain.
    #[error(
        "{} is damaged at offset {offset}: {what}; a crash cannot leave this, so nothing is skipped: check the disk, and \
         replace the member if the others work, or else restore a snapshot",
        path.display()
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The offset of the damage.
        offset: u64,
        /// The problem.
        what: String,
    },
    /// All segments of the log are gone.
    #[error(
        "{} is there, but {} holds no segment of the log that goes on from it; put the log back, or restore the member from a \
         snapshot into an empty directory",
        checkpoint.display(),
        wal.display()
    )]
    LostLog {
        /// The checkpoint that the log went on from.
        checkpoint: PathBuf,
        /// The log's directory.
        wal: PathBuf,
    },
    /// The newest segment of the log is gone.
    #[error(
        "{} is missing, and had the latest writes: put it back, replace the member if the others work, or restore a snapshot. An only \
         member goes on without those writes once you remove {}",
        path.display(),
        note.display()
    )]
    LostEnd {
        /// The segment.
        path: PathBuf,
        /// The file that tells of it.
        note: PathBuf,
    },
    /// The format is from a later release, or unknown.
    #[error(
        "{} has format version {found}, and this release reads version {known}: start the release that wrote it, or a newer \
         one",
        path.display()
    )]
    UnknownVersion {
        /// The file.
        path: PathBuf,
        /// Its version.
        found: u32,
        /// The supported version.
        known: u32,
    },
    /// Two files of one data directory name different owners.
    #[error(
        "{} belongs to {found}, but {} belongs to {expected}: a data directory holds one member of one cluster; put the \
         files of the other one back where they came from",
        path.display(),
        beside.display()
    )]
    OtherIdentity {
        /// The file with another owner.
        path: PathBuf,
        /// Its owner.
        found: Identity,
        /// The file or directory with which it was compared.
        beside: PathBuf,
        /// The owner of that.
        expected: Identity,
    },
    /// Another process uses the data directory.
    #[error(
        "{} is locked by another process: a data directory is used by one server at a time; stop the other one or choose \
         another --data-dir",
        path.display()
    )]
    Locked {
        /// The lock file.
        path: PathBuf,
    },
    /// The directory cannot be used as a data directory.
    #[error("{} cannot be the data directory: {rule}", path.display())]
    NotUsable {
        /// The directory, or a file in it.
        path: PathBuf,
        /// The problem, and the solution.
        rule: String,
    },
    /// The file is not a snapshot.
    #[error("{} is not a snapshot to restore from: {rule}", path.display())]
    NotASnapshot {
        /// The file.
        path: PathBuf,
        /// The problem, and the solution.
        rule: String,
    },
    /// An earlier write or sync of the log failed.
    #[error(
        "the write-ahead log in {} failed earlier and takes nothing more: what the disk holds is unknown until the process \
         restarts and reads it again",
        path.display()
    )]
    Poisoned {
        /// The directory of the log.
        path: PathBuf,
    },
}

impl DiskError {
    /// For `map_err`: an error of the operating system while trying to `action` the file at `path`.
    pub(crate) fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::Io { action, path, source }
    }

    /// Creates an error for damage in the file at `path`.
    pub(crate) fn damaged(path: &Path, offset: u64, what: impl Into<String>) -> Self {
        Self::Damaged { path: path.to_owned(), offset, what: what.into() }
    }

    /// Whether a file is there, but does not give back what was written.
    pub(crate) fn is_of_contents(&self) -> bool {
        match self {
            Self::Io { source, .. } => source.raw_os_error() == Some(nix::libc::EIO),
            Self::Damaged { .. } | Self::UnknownVersion { .. } => true,
            _ => false,
        }
    }

    /// Whether the disk is full. An operator can fix that by freeing space.
    pub(crate) fn is_full(&self) -> bool {
        matches!(self, Self::Io { source, .. } if source.kind() == io::ErrorKind::StorageFull)
    }
}
