//! A log file with a size limit. Full files get their time into their name, as Cilium's do: `events-2026-01-02T03-04-05.678.log`.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

const STAMP: &str = "%Y-%m-%dT%H-%M-%S%.3f";

pub(super) struct RotatingFile {
    path: PathBuf,
    max_bytes: u64,
    max_backups: u32,
    compresses: bool,
    file: Option<File>,
}

impl RotatingFile {
    pub(super) fn new(path: PathBuf, max_bytes: u64, max_backups: u32, compresses: bool) -> Self {
        Self { path, max_bytes, max_backups, compresses, file: None }
    }

    /// Appends whole lines, or none of them.
    pub(super) fn write(&mut self, lines: &[u8]) -> io::Result<()> {
        let mut file = self.file.take().map_or_else(|| open(&self.path), Ok)?;
        let mut len = file.metadata()?.len();
        if len > 0 && len + lines.len() as u64 > self.max_bytes {
            self.rotate()?;
            (file, len) = (open(&self.path)?, 0);
        }
        // A full disk must not leave half a line.
        file.write_all(lines).inspect_err(|_| drop(file.set_len(len)))?;
        self.file = Some(file);
        Ok(())
    }

    /// Lets go of the file if somebody has moved or removed it.
    pub(super) fn follow_path(&mut self) {
        let inode = |metadata: io::Result<fs::Metadata>| metadata.ok().map(|it| (it.dev(), it.ino()));
        self.file.take_if(|file| inode(file.metadata()) != inode(fs::metadata(&self.path)));
    }

    fn rotate(&self) -> io::Result<()> {
        let stem = self.path.file_stem().unwrap_or_default().to_string_lossy() + "-";
        let extension = self.path.extension().map(|it| format!(".{}", it.to_string_lossy())).unwrap_or_default();
        let now = jiff::Timestamp::try_from(runtime::wall()).map_err(io::Error::other)?.strftime(STAMP);
        let backup = |suffix: &str| self.path.with_file_name(format!("{stem}{now}{extension}{suffix}"));
        fs::rename(&self.path, backup(""))?;
        // If there is no room for the compressed copy, the file stays as it is.
        if self.compresses {
            let is_done = compress(&backup(""), &backup(".gz")).is_ok();
            fs::remove_file(backup(if is_done { "" } else { ".gz" }))?;
        }
        let is_backup = |path: &PathBuf| {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let stamp =
                name.strip_prefix(&*stem).and_then(|rest| rest.trim_end_matches(".gz").strip_suffix(&extension));
            stamp.is_some_and(|stamp| jiff::civil::DateTime::strptime(STAMP, stamp).is_ok())
        };
        let entries = fs::read_dir(self.path.with_file_name("."))?.flatten();
        let mut backups: Vec<_> = entries.map(|entry| entry.path()).filter(is_backup).collect();
        backups.sort();
        backups.iter().rev().skip(self.max_backups as usize).try_for_each(fs::remove_file)
    }
}

fn open(path: &Path) -> io::Result<File> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    OpenOptions::new().append(true).create(true).mode(0o600).open(path)
}

fn compress(from: &Path, to: &Path) -> io::Result<()> {
    let mut encoder = flate2::write::GzEncoder::new(open(to)?, flate2::Compression::fast());
    io::copy(&mut File::open(from)?, &mut encoder)?;
    encoder.finish().map(drop)
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    #[test]
    fn the_latest_backups_stay_and_other_files_too() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("events-old.log"), "other").unwrap();
        let mut file = RotatingFile::new(folder.path().join("events.log"), 4, 2, true);
        for line in ["1\n", "2\n", "3\n", "4\n", "5\n", "6\n", "7\n"] {
            file.write(line.as_bytes()).unwrap();
            // Names have milliseconds.
            std::thread::sleep(std::time::Duration::from_millis(2));
        }
        let mut paths: Vec<_> = fs::read_dir(folder.path()).unwrap().map(|entry| entry.unwrap().path()).collect();
        paths.sort();
        let text = |path: &PathBuf| {
            let mut text = String::new();
            let unpacked = flate2::read::GzDecoder::new(File::open(path).unwrap()).read_to_string(&mut text);
            unpacked.map_or_else(|_| format!("plain {}", fs::read_to_string(path).unwrap()), |_| text)
        };
        assert_eq!(paths.iter().map(text).collect::<Vec<_>>(), ["3\n4\n", "5\n6\n", "plain other", "plain 7\n"]);
    }

    #[test]
    fn a_file_that_was_removed_is_made_again() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("new/events.log");
        let mut file = RotatingFile::new(path.clone(), 100, 1, false);
        file.write(b"1\n").unwrap();
        fs::remove_file(&path).unwrap();
        file.follow_path();
        file.write(b"2\n").unwrap();
        assert_eq!(fs::read_to_string(path).unwrap(), "2\n");
    }
}
