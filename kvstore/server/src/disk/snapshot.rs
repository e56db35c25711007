//! Snapshots of earlier releases: the frames of a checkpoint as one file, which can still be restored. Current
//! snapshots are databases of etcd, and end in the same way ([`Hashing`]).
//!
//! ```text
//!  frames (header, frames, trailer) | zeros up to a multiple of 512 | sha256 of all before it
//! ```
//! `etcdctl snapshot save` recognises a complete stream by its length modulo 512, which is 32. It saves the stream
//! without changes, so the file can be restored here.

mod hashing;
mod reader;

#[cfg(test)]
use std::io::{self, Write};

#[cfg(test)]
use super::Identity;
#[cfg(test)]
use super::files::SECTOR;
#[cfg(test)]
use super::frames::{FrameHeader, FrameWriter, Kind};
pub(crate) use hashing::Hashing;
pub(crate) use reader::{SnapshotReader, check_digest, is_frame_snapshot};

/// Length of a sha256.
pub(crate) const DIGEST: usize = 32;

/// Writes a snapshot in the format of earlier releases.
#[cfg(test)]
#[derive(Debug)]
pub(crate) struct SnapshotWriter<W> {
    frames: FrameWriter<Hashing<W>>,
}

// === impl SnapshotWriter ===

#[cfg(test)]
impl<W: Write> SnapshotWriter<W> {
    /// Starts a snapshot at `index`, which has term `term`.
    pub(crate) fn new(to: W, identity: Identity, index: u64, term: u64) -> io::Result<Self> {
        let header = FrameHeader { identity, index, term };
        Ok(Self { frames: FrameWriter::new(Hashing::new(to), Kind::Snapshot, &header)? })
    }

    /// Writes one frame.
    pub(crate) fn write(&mut self, frame: &[u8]) -> io::Result<()> {
        self.frames.write(frame)
    }

    /// Completes the snapshot, and returns the underlying writer.
    pub(crate) fn finish(self) -> io::Result<W> {
        let mut hashed = self.frames.finish()?;
        let padding = hashed.count().next_multiple_of(SECTOR as u64) - hashed.count();
        hashed.write_all(&[0; SECTOR][..padding as usize])?;
        let (mut to, digest) = hashed.finish();
        to.write_all(&digest)?;
        to.flush()?;
        Ok(to)
    }
}
