//! An empty file whose name has the number of the newest segment. Without it, a log that has lost that segment would read as a shorter one,
//! or as none.
//!
//! It is renamed after the segment is durable, and not synced: a crash, or a release that does not know it, leaves it behind, never ahead.

use std::path::{Path, PathBuf};

use super::segment::SegmentName;
use crate::disk::DiskError;
use crate::disk::files::{Mode, SharedFiles};

const PREFIX: &str = "newest-is-";

/// A full disk may have no room for the first note, and must not stop the log for that.
pub(super) fn note(files: &SharedFiles, dir: &Path, sequence: u64) -> Result<(), DiskError> {
    let path = dir.join(format!("{PREFIX}{sequence:x}"));
    let noted = match find(files, dir)? {
        Some((earlier, _)) => files.rename(&earlier, &path),
        None => files.open(&path, Mode::CreateNew).map(drop),
    };
    noted.map_err(DiskError::io("create", &path)).or_else(|error| if error.is_full() { Ok(()) } else { Err(error) })
}

/// `last` is `None` without any segment.
///
/// # Errors
/// When there was a segment after `last`.
pub(super) fn check(files: &SharedFiles, dir: &Path, last: Option<u64>) -> Result<(), DiskError> {
    match find(files, dir)? {
        Some((note, sequence)) if Some(sequence) > last => {
            Err(DiskError::LostEnd { path: dir.join(SegmentName { sequence }.to_string()), note })
        }
        _ => Ok(()),
    }
}

fn find(files: &SharedFiles, dir: &Path) -> Result<Option<(PathBuf, u64)>, DiskError> {
    let names = files.list(dir).map_err(DiskError::io("list", dir))?;
    let note = |name: &String| Some((dir.join(name), u64::from_str_radix(name.strip_prefix(PREFIX)?, 16).ok()?));
    Ok(names.iter().filter_map(note).max_by_key(|(_, sequence)| *sequence))
}
