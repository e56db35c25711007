//! Checks who owns a directory's contents, and restricts who may read them. Never follows symbolic links.

use std::fs::{self, File, Metadata, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use nix::fcntl::OFlag;
use nix::unistd::geteuid;

/// Finds a file below `path` that belongs to another user, or is a symbolic link.
pub(super) fn stranger(path: &Path, us: u32) -> io::Result<Option<PathBuf>> {
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        if metadata.uid() != us || metadata.is_symlink() {
            return Ok(Some(entry.path()));
        }
        if metadata.is_dir()
            && let Some(found) = stranger(&entry.path(), us)?
        {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

/// Removes all permissions of group and others from files and directories. Sockets keep the mode that their listener
/// set.
pub(super) fn tighten(path: &Path, metadata: &Metadata) -> io::Result<()> {
    if metadata.mode() & 0o077 != 0 {
        let file = open(path)?;
        file.set_permissions(Permissions::from_mode(metadata.mode() & 0o700))?;
    }
    if metadata.is_dir() {
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            let metadata = match entry.metadata() {
                Ok(metadata) => metadata,
                // The entry was deleted meanwhile. For example, a temporary file of a killed process may be cleaned up.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                Err(error) => return Err(error),
            };
            let ours = metadata.uid() == geteuid().as_raw();
            if ours && (metadata.is_dir() || metadata.is_file()) {
                tighten(&entry.path(), &metadata)?;
            }
        }
    }
    Ok(())
}

/// Opens a file, but fails if it is a symbolic link.
fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().read(true).custom_flags((OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK).bits()).open(path)
}
