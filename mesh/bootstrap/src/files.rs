//! Reads, atomically writes and removes small files.

use std::fs::{self, DirBuilder};
use std::io::{ErrorKind, Read};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, chown};
use std::path::Path;

use anyhow::{Context, Result, ensure};
pub use atomic_file::{PRIVATE, PUBLIC};

/// Maximum size of a file to read. All of ours are far smaller.
const MAX_BYTES: u64 = 1 << 20;

/// Replaces a file. No reader sees a partial file, or a key with the wrong mode.
///
/// # Errors
///
/// When it cannot be written.
pub fn write(path: &Path, text: &str, mode: u32) -> Result<()> {
    atomic_file::write(path, text, mode).with_context(|| format!("write {}", path.display()))
}

/// Replaces a file that the host's owner may manage too. A link stays a link, and the file keeps its owner, group and mode.
///
/// # Errors
///
/// When it cannot be written.
pub fn write_options(path: &Path, text: &str) -> Result<()> {
    let Ok(before) = path.metadata() else { return write(path, text, PUBLIC) };
    let target = path.canonicalize().with_context(|| format!("follow {}", path.display()))?;
    write(&target, text, before.mode() & 0o777)?;
    let kept = chown(&target, Some(before.uid()), Some(before.gid()));
    kept.with_context(|| format!("give {} its owner back", target.display()))
}

/// Writes a file unless it exists. Returns whether it was written.
pub(crate) fn write_new(path: &Path, text: &str, mode: u32) -> Result<bool> {
    if path.try_exists().with_context(|| format!("look for {}", path.display()))? {
        return Ok(false);
    }
    write(path, text, mode).map(|()| true)
}

/// Reads a small text file; `None` if it does not exist.
///
/// # Errors
///
/// When the file cannot be read, is not text, or is too large.
pub fn read(path: &Path) -> Result<Option<String>> {
    let file = match fs::File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error).with_context(|| format!("read {}", path.display())),
    };
    let mut bytes = Vec::new();
    let read = file.take(MAX_BYTES + 1).read_to_end(&mut bytes).and_then(|_| runtime::text_of(bytes));
    let text = read.with_context(|| format!("read {}", path.display()))?;
    ensure!(
        text.len() as u64 <= MAX_BYTES,
        "{} has more than {MAX_BYTES} bytes: is it the right file?",
        path.display()
    );
    Ok(Some(text))
}

/// Creates a folder and its parents, writable only by the owner whatever the umask is, because some contain keys.
///
/// # Errors
///
/// When it cannot be created.
pub fn folder(path: &Path) -> Result<()> {
    let made = DirBuilder::new().recursive(true).mode(0o755).create(path);
    made.with_context(|| format!("make the folder {}", path.display()))
}

/// Removes a file, or a folder with all in it, if it exists. A folder that is a mount point is left empty.
///
/// # Errors
///
/// When it cannot be removed.
pub fn remove(path: &Path) -> Result<()> {
    match if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) } {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(_) if path.read_dir().is_ok_and(|mut entries| entries.next().is_none()) => Ok(()),
        removed => removed.with_context(|| format!("remove {}", path.display())),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn options_are_written_through_a_link_and_keep_their_mode() {
        let folder = tempfile::tempdir().unwrap();
        let [link, managed] = ["cluster.yaml", "managed.yaml"].map(|name| folder.path().join(name));
        write(&managed, "a: 1", 0o640).unwrap();
        // Only root may give a file away.
        chown(&managed, None, Some(4)).ok();
        let group = managed.metadata().unwrap().gid();
        std::os::unix::fs::symlink(&managed, &link).unwrap();
        write_options(&link, "a: 2").unwrap();
        assert!(link.is_symlink());
        assert_eq!(read(&managed).unwrap().unwrap(), "a: 2");
        let after = managed.metadata().unwrap();
        assert_eq!((after.mode() & 0o777, after.gid()), (0o640, group));
    }

    #[test]
    fn a_key_is_private_and_nothing_is_left_beside_it() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("ca.key");
        assert!(write_new(&path, "one", PRIVATE).unwrap());
        assert!(!write_new(&path, "two", PRIVATE).unwrap(), "what exists stays");
        assert_eq!(read(&path).unwrap().unwrap(), "one");
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert!(write(&folder.path().join("none/ca.key"), "x", PRIVATE).is_err());
        fs::create_dir(folder.path().join("taken")).unwrap();
        assert!(write(&folder.path().join("taken"), "x", PRIVATE).is_err());
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 2);
    }
}
