//! Opens a snapshot file and detects its format by the first bytes.

use std::{
    fs::File,
    io::{Read, Seek},
    path::Path,
    time::Instant,
};

use super::{SnapshotError, Summary, of_disk};
use crate::{
    bbolt::Database,
    core::{
        checkpoint::{self, CheckpointError},
        state::State,
    },
    disk::{DIGEST, DiskError, SnapshotReader, check_digest, is_frame_snapshot},
    etcd_file,
};

/// Magic number that a bbolt file (etcd's database) has at offset 16.
const BBOLT_MAGIC: [u8; 4] = 0xED0C_DAED_u32.to_le_bytes();
const BBOLT_MAGIC_AT: usize = 16;

/// Whether the SHA-256 at the end of the file is checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Checksum {
    /// It must be present and correct.
    Needed,
    /// It must be correct if present. A database copied from a data directory has none.
    IfThere,
    Ignored,
}

pub(super) enum Source {
    /// The format of our earlier releases.
    Frames(SnapshotReader<File>),
    Etcd(Database),
}

#[derive(Debug, thiserror::Error)]
enum FrameError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Contents(#[from] CheckpointError),
}

// === impl Source ===

impl Source {
    /// # Errors
    /// When the file has neither format, or is incomplete.
    pub(super) fn open(path: &Path, checksum: Checksum) -> Result<Self, SnapshotError> {
        let failed = |error| of_disk(DiskError::io("read", path)(error));
        let mut file = File::open(path).map_err(|error| of_disk(DiskError::io("open", path)(error)))?;
        let len = file.metadata().map_err(failed)?.len();
        let mut start = Vec::new();
        file.by_ref().take((BBOLT_MAGIC_AT + BBOLT_MAGIC.len()) as u64).read_to_end(&mut start).map_err(failed)?;
        if is_frame_snapshot(&start) || start.get(BBOLT_MAGIC_AT..) != Some(&BBOLT_MAGIC) {
            return SnapshotReader::open(path).map(Self::Frames).map_err(of_disk);
        }
        let end = len - len % 512;
        let has_none = len == end;
        if checksum == Checksum::Needed && has_none {
            let rule = "it has no checksum at its end: it was cut short, or is a copy of a data directory's own database, \
                        which --skip-hash-check takes";
            return Err(of_disk(DiskError::NotASnapshot { path: path.to_owned(), rule: rule.to_owned() }));
        }
        if checksum == Checksum::Needed || (checksum == Checksum::IfThere && !has_none) {
            file.rewind().map_err(failed)?;
            check_digest(&mut file, path, len).map_err(of_disk)?;
        }
        let len = if has_none { len } else { len.saturating_sub(DIGEST as u64) };
        Database::open(file, path.to_owned(), len).map(Self::Etcd).map_err(of_bbolt)
    }

    /// Verifies all of the snapshot and returns its summary.
    pub(super) fn summary(self, path: &Path) -> Result<Summary, SnapshotError> {
        match self {
            Self::Frames(reader) => state_of(reader, path).map(|(_, found)| found),
            Self::Etcd(database) => {
                let found = etcd_file::figures(database).map_err(of_bbolt)?;
                Ok(Summary {
                    hash: found.hash,
                    revision: found.revision,
                    total_keys: found.keys,
                    total_bytes: found.bytes,
                    cluster_id: None,
                })
            }
        }
    }

    /// Verifies all of the snapshot, and returns its state and summary.
    pub(super) fn state(self, path: &Path) -> Result<(State, Summary), SnapshotError> {
        match self {
            Self::Frames(reader) => state_of(reader, path),
            Self::Etcd(database) => {
                let found = Self::Etcd(database).summary(path)?;
                let Self::Etcd(again) = Self::open(path, Checksum::Ignored)? else {
                    let rule = "it was changed while it was read".to_owned();
                    return Err(of_disk(DiskError::NotASnapshot { path: path.to_owned(), rule }));
                };
                Ok((etcd_file::load(again, Instant::now()).map_err(of_bbolt)?, found))
            }
        }
    }
}

fn state_of(mut reader: SnapshotReader<File>, path: &Path) -> Result<(State, Summary), SnapshotError> {
    let total_bytes = reader.file_len();
    let frames = std::iter::from_fn(|| reader.next_frame().transpose().map(|frame| frame.map_err(FrameError::from)));
    let state = checkpoint::load::<FrameError>(Instant::now(), frames)
        .map_err(|error| SnapshotError::Contents { path: path.to_owned(), source: Box::new(error) })?;
    let found = Summary {
        hash: state.hash(),
        revision: state.store.revision(),
        total_keys: state.store.all_key_count(),
        total_bytes,
        cluster_id: Some(state.cluster),
    };
    Ok((state, found))
}

fn of_bbolt(error: crate::bbolt::BoltError) -> SnapshotError {
    SnapshotError::Disk(Box::new(error))
}
