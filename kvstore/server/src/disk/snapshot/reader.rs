//! Reads a snapshot file. All of it is verified before the first frame is returned.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom, Take};
use std::path::Path;

use super::DIGEST;
use super::hashing::Hashing;
use crate::disk::DiskError;
use crate::disk::files::SECTOR;
#[cfg(test)]
use crate::disk::frames::FrameHeader;
use crate::disk::frames::{FrameReader, HEADER, Kind};

/// Buffer size for the file.
const BUFFER_BYTES: usize = 1024 * 1024;

/// A snapshot that was verified and is being read.
#[derive(Debug)]
pub(crate) struct SnapshotReader<R> {
    frames: FrameReader<Take<BufReader<R>>>,
    len: u64,
}

// === impl SnapshotReader ===

impl SnapshotReader<File> {
    /// Opens and verifies the file at `path`.
    ///
    /// # Errors
    /// [`DiskError::NotASnapshot`] for other files, [`DiskError::UnknownVersion`] for a newer format, and
    /// [`DiskError::Damaged`] if the checksum at the end matches and the content is still invalid.
    pub(crate) fn open(path: &Path) -> Result<Self, DiskError> {
        let file = File::open(path).map_err(DiskError::io("open", path))?;
        Self::verified(file, path)
    }
}

impl<R: Read + Seek> SnapshotReader<R> {
    /// Verifies all of `from`. `path` is for errors.
    pub(crate) fn verified(mut from: R, path: &Path) -> Result<Self, DiskError> {
        let len = from.seek(SeekFrom::End(0)).map_err(DiskError::io("read", path))?;
        let rewound = |from: &mut R| from.rewind().map_err(DiskError::io("read", path));
        rewound(&mut from)?;
        check_outside(&mut from, path, len)?;
        rewound(&mut from)?;
        let covered = len - DIGEST as u64;
        let mut frames = open_frames(from, path, covered)?;
        while frames.next_frame()?.is_some() {}
        let end = frames.offset();
        let mut rest = frames.into_inner();
        let mut padding = Vec::new();
        // The padding is at most a sector. More is refused.
        (&mut rest).take(SECTOR as u64).read_to_end(&mut padding).map_err(DiskError::io("read", path))?;
        if padding.len() >= SECTOR || padding.iter().any(|byte| *byte != 0) {
            return Err(DiskError::damaged(path, end, "more than padding lies between its trailer and its checksum"));
        }
        let mut from = rest.into_inner().into_inner();
        rewound(&mut from)?;
        Ok(Self { frames: open_frames(from, path, covered)?, len })
    }

    /// Length of the file.
    pub(crate) fn file_len(&self) -> u64 {
        self.len
    }

    /// The owner and log position of the state.
    #[cfg(test)]
    pub(in crate::disk) fn header(&self) -> FrameHeader {
        self.frames.header()
    }

    /// The next frame.
    pub(crate) fn next_frame(&mut self) -> Result<Option<Vec<u8>>, DiskError> {
        self.frames.next_frame()
    }
}

fn open_frames<R: Read>(from: R, path: &Path, covered: u64) -> Result<FrameReader<Take<BufReader<R>>>, DiskError> {
    FrameReader::new(BufReader::with_capacity(BUFFER_BYTES, from).take(covered), Kind::Snapshot, path)
}

/// Whether a file with this start has frames, possibly damaged ones.
pub(crate) fn is_frame_snapshot(start: &[u8]) -> bool {
    start.starts_with(&Kind::Snapshot.magic())
}

/// Checks the type, length and checksum of the file, without reading frames.
fn check_outside(from: &mut (impl Read + Seek), path: &Path, len: u64) -> Result<(), DiskError> {
    let refused = |rule: String| DiskError::NotASnapshot { path: path.to_owned(), rule };
    let failed = |error: io::Error| DiskError::io("read", path)(error);
    let mut start = Vec::with_capacity(HEADER);
    from.take(HEADER as u64).read_to_end(&mut start).map_err(failed)?;
    if !is_frame_snapshot(&start) {
        return Err(refused("it does not begin as one; save one with `causeway kvstore snapshot save`".into()));
    }
    check_digest(from, path, len)
}

/// Checks that a file has a valid checksum at its end. Snapshots of etcd have the same one.
///
/// # Errors
/// [`DiskError::NotASnapshot`].
pub(crate) fn check_digest(from: &mut (impl Read + Seek), path: &Path, len: u64) -> Result<(), DiskError> {
    let refused = |rule: String| DiskError::NotASnapshot { path: path.to_owned(), rule };
    let failed = |error: io::Error| DiskError::io("read", path)(error);
    if len % SECTOR as u64 != DIGEST as u64 || len < (HEADER + DIGEST) as u64 {
        return Err(refused(format!(
            "its length is {len}, and that of a whole one leaves {DIGEST} when divided by {SECTOR}: it was cut short or \
             changed; use another copy"
        )));
    }
    from.rewind().map_err(failed)?;
    let mut hashed = Hashing::new(from);
    io::copy(&mut BufReader::with_capacity(BUFFER_BYTES, (&mut hashed).take(len - DIGEST as u64)), &mut io::sink())
        .map_err(failed)?;
    let (from, computed) = hashed.finish();
    let mut stated = [0; DIGEST];
    from.read_exact(&mut stated).map_err(failed)?;
    if stated != computed {
        return Err(refused(
            "the sha256 at its end is not that of its content: it was cut short or changed; use another copy".into(),
        ));
    }
    Ok(())
}
