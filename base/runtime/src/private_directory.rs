//! A process's directories for its state and its sockets. Nobody else may write in them.
//!
//! ```text
//!   not there ──> made with 0700          others may write ──> only our files in it? ──> closed, with a warning
//!   there ──> 0700, files below 0600                              └─ no, or the system's own (/tmp): refused
//! ```

mod contents;

use std::fs::{self, DirBuilder, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use nix::unistd::geteuid;

use self::contents::{stranger, tighten};

/// Write permission for group and others.
const WRITABLE: u32 = 0o022;
/// The sticky bit: everybody may create files, but each user can remove only their own. Marks shared directories such
/// as `/tmp`.
const SHARED: u32 = 0o1000;

/// System directories. Restricting their permissions would lock out other programs.
const OF_THE_SYSTEM: [&str; 15] = [
    "/",
    "/dev/shm",
    "/etc",
    "/home",
    "/mnt",
    "/opt",
    "/root",
    "/run",
    "/srv",
    "/tmp",
    "/var",
    "/var/cache",
    "/var/lib",
    "/var/run",
    "/var/tmp",
];

/// Why a directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum FolderError {
    /// The directory cannot be created, inspected or restricted.
    #[error("{doing} {}", path.display())]
    Io {
        /// The operation that failed.
        doing: &'static str,
        /// The directory, or a file in it.
        path: PathBuf,
        /// Why it failed.
        source: io::Error,
    },
    /// Others may write there, and may already have done so.
    #[error(
        "others may write in {} (mode {mode:04o}){why}: whoever does could take this process over. Give it a directory of its \
         own, or look at what is there and run `chmod go-w {}`", path.display(), path.display()
    )]
    Open {
        /// The directory.
        path: PathBuf,
        /// Its permissions.
        mode: u32,
        /// Why its permissions are not simply restricted.
        why: String,
    },
}

/// What a directory is used for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Folder {
    /// Files that the process reads at its start. Nobody else may read or write them.
    State,
    /// Sockets. Nobody else may replace them.
    Sockets,
}

// === impl Folder ===

impl Folder {
    /// Checks whether [`Self::make`] would accept a directory, without changing anything.
    ///
    /// # Errors
    ///
    /// [`FolderError`].
    pub fn check(self, path: &Path) -> Result<(), FolderError> {
        match fs::metadata(path) {
            Ok(metadata) if metadata.is_dir() => self.judge(path, &metadata).map(drop),
            _ => Ok(()),
        }
    }

    /// Creates a directory with mode 0700. If it exists, removes write permission for others, and for `State` all their
    /// permissions.
    ///
    /// # Errors
    ///
    /// [`FolderError`].
    pub fn make(self, path: &Path) -> Result<(), FolderError> {
        let failed = |doing| move |source| FolderError::Io { doing, path: path.to_owned(), source };
        DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(failed("make"))?;
        let real = path.canonicalize().map_err(failed("find"))?;
        let metadata = fs::metadata(&real).map_err(failed("look at"))?;
        if self.judge(path, &metadata)? {
            let mode = metadata.mode() & 0o7777 & !WRITABLE;
            fs::set_permissions(&real, Permissions::from_mode(mode)).map_err(failed("close"))?;
            tracing::warn!(
                directory = %path.display(),
                "other users could write to the directory: removed their access"
            );
        }
        // Only if we own the directory: another owner could replace its files while we change them.
        if self == Self::State && metadata.uid() == geteuid().as_raw() && !is_of_the_system(path) {
            tighten(&real, &metadata).map_err(failed("close"))?;
        }
        Ok(())
    }

    /// Returns whether others may write there although everything in it is ours. Then the directory can be restricted.
    fn judge(self, path: &Path, metadata: &Metadata) -> Result<bool, FolderError> {
        let mode = metadata.mode() & 0o7777;
        if mode & WRITABLE == 0 || (mode & SHARED != 0 && self == Self::Sockets) {
            return Ok(false);
        }
        let open = |why: String| FolderError::Open { path: path.to_owned(), mode, why };
        // The sticky bit is not sufficient to recognise a shared directory: a newly mounted tmpfs has it, too.
        if is_of_the_system(path) {
            return Err(open(", because all programs share it".to_owned()));
        }
        let us = geteuid().as_raw();
        if metadata.uid() != us {
            return Err(open(format!(", and it belongs to uid {}", metadata.uid())));
        }
        match stranger(path, us) {
            Ok(None) => Ok(true),
            Ok(Some(found)) => Err(open(format!(", and {} is not ours", found.display()))),
            Err(source) => Err(FolderError::Io { doing: "look through", path: path.to_owned(), source }),
        }
    }
}

fn is_of_the_system(path: &Path) -> bool {
    let real = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    OF_THE_SYSTEM.iter().any(|one| Path::new(one) == path || Path::new(one) == real)
}

#[cfg(test)]
mod tests;
