//! Creates files that contain keys or password hashes. Only the owner can read them, and nobody else can redirect where
//! they are written.
//!
//! Other users may be able to write to the directory. So the file is created under a random name, with `O_EXCL`, and
//! renamed when it is complete. A symbolic link under either name is replaced, never followed.

use std::{
    fs::{self, File, OpenOptions, Permissions},
    io::{self, Write},
    os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt},
    path::{Path, PathBuf},
};

use nix::libc::{O_NOFOLLOW, O_NONBLOCK};

const MODE: u32 = 0o600;
const PREFIX: &str = ".causeway-";
const SUFFIX: &str = ".part";

/// A file that is being written. If it is dropped before [`keep`](Self::keep), it is removed.
#[derive(Debug)]
pub struct PrivateFile {
    file: File,
    path: PathBuf,
}

// === impl PrivateFile ===

impl PrivateFile {
    /// Creates a temporary file in this directory.
    ///
    /// # Errors
    /// When the directory cannot be written to.
    pub fn create_in(dir: &Path) -> io::Result<Self> {
        let path = dir.join(format!("{PREFIX}{:032x}{SUFFIX}", rand::random::<u128>()));
        let file = OpenOptions::new().write(true).create_new(true).mode(MODE).open(&path)?;
        Ok(Self { file, path })
    }

    /// Creates the temporary file in the directory of `target`.
    ///
    /// # Errors
    /// As [`create_in`](Self::create_in).
    pub fn create_beside(target: &Path) -> io::Result<Self> {
        Self::create_in(target.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new(".")))
    }

    /// The temporary path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Syncs the file and renames it to `target`.
    ///
    /// # Errors
    /// When the disk fails. The temporary file is removed then.
    pub fn keep(self, target: &Path) -> io::Result<()> {
        self.file.sync_all()?;
        fs::rename(&self.path, target)?;
        let dir = self.path.parent().unwrap_or(Path::new("."));
        File::open(dir)?.sync_all()
    }
}

impl Write for PrivateFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Drop for PrivateFile {
    fn drop(&mut self) {
        // After `keep` this name no longer exists, and nobody else uses it.
        let _ = fs::remove_file(&self.path);
    }
}

/// Whether a file name is that of an unfinished file, left by a process that died.
pub(crate) fn is_part(name: &str) -> bool {
    name.starts_with(PREFIX) && name.ends_with(SUFFIX)
}

/// Removes the permissions of group and others that earlier releases left on a file. Only for a regular file of ours
/// with a single name: a link could otherwise be used to change other files.
///
/// # Errors
/// When the file cannot be examined or changed.
pub(crate) fn tighten(path: &Path) -> io::Result<bool> {
    let file = OpenOptions::new().read(true).custom_flags(O_NOFOLLOW | O_NONBLOCK).open(path)?;
    let found = file.metadata()?;
    let ours = found.is_file() && found.nlink() == 1 && found.uid() == nix::unistd::geteuid().as_raw();
    if !ours || found.mode() & 0o077 == 0 {
        return Ok(false);
    }
    file.set_permissions(Permissions::from_mode(found.mode() & 0o700))?;
    Ok(true)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    fn mode(path: &Path) -> u32 {
        fs::symlink_metadata(path).unwrap().mode() & 0o777
    }

    #[test]
    fn a_link_under_the_name_is_replaced_and_its_target_stays() {
        let dir = tempfile::tempdir().unwrap();
        let (victim, target) = (dir.path().join("victim"), dir.path().join("snapshot.db"));
        fs::write(&victim, "precious").unwrap();
        symlink(&victim, &target).unwrap();
        let mut file = PrivateFile::create_beside(&target).unwrap();
        assert_eq!(mode(file.path()), MODE);
        file.write_all(b"keys").unwrap();
        file.keep(&target).unwrap();
        assert_eq!((fs::read(&target).unwrap(), mode(&target)), (b"keys".to_vec(), MODE));
        assert!(!fs::symlink_metadata(&target).unwrap().is_symlink());
        assert_eq!(fs::read(&victim).unwrap(), b"precious");
    }

    #[test]
    fn what_is_not_kept_leaves_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let mut file = PrivateFile::create_in(dir.path()).unwrap();
        assert!(is_part(file.path().file_name().unwrap().to_str().unwrap()));
        file.write_all(b"half").unwrap();
        drop(file);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn only_plain_files_with_one_name_are_tightened() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        for name in ["open", "twice", "victim"] {
            fs::write(path(name), "").unwrap();
            fs::set_permissions(path(name), Permissions::from_mode(0o644)).unwrap();
        }
        fs::hard_link(path("twice"), path("twin")).unwrap();
        symlink(path("victim"), path("link")).unwrap();
        assert!(tighten(&path("open")).unwrap());
        assert!(!tighten(&path("open")).unwrap(), "it is done");
        assert!(!tighten(&path("twin")).unwrap());
        assert!(tighten(&path("link")).is_err());
        assert_eq!([mode(&path("open")), mode(&path("twice")), mode(&path("victim"))], [0o600, 0o644, 0o644]);
    }
}
