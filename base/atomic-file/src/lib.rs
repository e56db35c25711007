//! Replaces a file so that every reader finds the old content or the new one, never a part.
//!
//! The content goes to `.NAME.tmp` beside the file, which is then renamed. That name is always the same, so a writer
//! that is killed leaves at most one file, and the next one uses it. Writers of one file take turns by a lock on it.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;

/// The mode of a file that only its owner may read.
pub const PRIVATE: u32 = 0o600;
/// The mode of a file that everybody may read, as far as the umask allows.
pub const PUBLIC: u32 = 0o644;

/// Writes the file. When this returns, the content survives a power cut.
///
/// # Errors
///
/// When the file or its directory cannot be written. It is unchanged then, unless only the last sync has failed.
pub fn write(path: &Path, content: impl AsRef<[u8]>, mode: u32) -> io::Result<()> {
    write_with(path, mode, |file| file.write_all(content.as_ref()))
}

/// As [`write`], for content that is not in memory.
///
/// # Errors
///
/// As for [`write`], and when `fill` fails.
pub fn write_with(path: &Path, mode: u32, fill: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<()> {
    replace(path, mode, |file| fill(file).and_then(|()| file.sync_all()))?;
    // The rename is a change of the directory.
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    File::open(directory)?.sync_all()
}

/// As [`write`], but it does not wait for the disk. After a power cut the file may be empty.
///
/// # Errors
///
/// As for [`write`].
pub fn write_without_sync(path: &Path, content: impl AsRef<[u8]>, mode: u32) -> io::Result<()> {
    replace(path, mode, |file| file.write_all(content.as_ref()))
}

fn replace(path: &Path, mode: u32, fill: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<()> {
    let temporary = path.with_file_name(format!(".{}.tmp", path.file_name().unwrap_or_default().display()));
    let mut file = lock(&temporary, mode)?;
    let written = file.set_len(0).and_then(|()| fill(&mut file)).and_then(|()| fs::rename(&temporary, path));
    if written.is_err() {
        fs::remove_file(&temporary).ok();
    }
    written
}

fn lock(temporary: &Path, mode: u32) -> io::Result<File> {
    loop {
        let file =
            File::options().write(true).create(true).mode(mode).custom_flags(libc::O_NOFOLLOW).open(temporary)?;
        file.lock()?;
        let locked = file.metadata()?;
        match fs::symlink_metadata(temporary) {
            Ok(named) if named.ino() == locked.ino() => return Ok(file),
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            // The writer before us has renamed or removed it.
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(folder: &Path) -> Vec<std::ffi::OsString> {
        fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().file_name()).collect()
    }

    #[test]
    fn writers_at_one_time_never_show_a_mixture() {
        let folder = tempfile::tempdir().unwrap();
        let path = &folder.path().join("key");
        std::thread::scope(|scope| {
            for byte in 1..=4_u8 {
                scope.spawn(move || {
                    for _ in 0..200 {
                        write_without_sync(path, vec![byte; 1000 * usize::from(byte)], PRIVATE).unwrap();
                        let found = fs::read(path).unwrap();
                        assert_eq!(found, vec![found[0]; 1000 * usize::from(found[0])]);
                    }
                });
            }
        });
        assert_eq!(fs::metadata(path).unwrap().mode() & 0o777, PRIVATE);
        assert_eq!(names(folder.path()), ["key"]);
    }

    #[test]
    fn a_failure_keeps_the_old_content_and_a_leftover_is_used_up() {
        let folder = tempfile::tempdir().unwrap();
        let path = &folder.path().join("rows");
        fs::write(folder.path().join(".rows.tmp"), "of a writer that was killed").unwrap();
        write(path, "old", PUBLIC).unwrap();
        let full = |file: &mut File| file.write_all(b"ne").and(Err(ErrorKind::StorageFull.into()));
        assert_eq!(write_with(path, PUBLIC, full).unwrap_err().kind(), ErrorKind::StorageFull);
        assert_eq!(fs::read_to_string(path).unwrap(), "old");
        assert_eq!(names(folder.path()), ["rows"]);
    }
}
