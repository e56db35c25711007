//! Checks the segments of a log that is open, a piece at a time.

use std::path::Path;

use super::batch::{self, BatchHeader};
use super::needed::NeededSegments;
use super::replay::{SegmentFile, read_batch};
use super::segment::SegmentName;
use crate::disk::DiskError;
use crate::disk::files::{SECTOR, SharedFiles};

/// Bytes that are read at once, unless a batch is larger.
const PIECE: usize = 256 * 1024;

impl NeededSegments {
    /// `pace` is told the size of each piece, and may wait.
    ///
    /// # Errors
    /// The first that the next start would have with these segments.
    pub(crate) fn verify(&self, files: &SharedFiles, dir: &Path, pace: &dyn Fn(usize)) -> Result<(), DiskError> {
        let extent = self.get();
        let open = |sequence| SegmentFile::open(files, dir.join(SegmentName { sequence }.to_string()));
        let verify = |sequence| {
            let segment = open(sequence)?;
            if sequence < *extent.sequences.end() {
                return verify_batches(&segment, open(sequence + 1)?.header.previous_end, pace);
            }
            verify_batches(&segment, extent.whole_until, pace)?;
            self.verify_zeros(&segment, extent.zeros_from, pace)
        };
        for sequence in extent.sequences.clone() {
            let verified = verify(sequence);
            // A segment that was released meanwhile is overwritten.
            if self.contains(sequence) {
                verified?;
            }
        }
        Ok(())
    }

    fn verify_zeros(&self, segment: &SegmentFile, from: u64, pace: &dyn Fn(usize)) -> Result<(), DiskError> {
        let (mut piece, zeros) = (Vec::new(), vec![0; PIECE]);
        for offset in (from..segment.header.capacity).step_by(PIECE) {
            read(segment, offset, (segment.header.capacity - offset).min(PIECE as u64), &mut piece)?;
            // The log may have grown into the piece.
            let now = self.get();
            if *now.sequences.end() != segment.header.sequence {
                break;
            }
            let rest = piece.get(now.zeros_from.saturating_sub(offset) as usize..).unwrap_or_default();
            if *rest != zeros[..rest.len()] {
                return Err(DiskError::damaged(&segment.path, offset, "something lies behind its last batch"));
            }
            pace(piece.len());
        }
        Ok(())
    }
}

fn verify_batches(segment: &SegmentFile, end: u64, pace: &dyn Fn(usize)) -> Result<(), DiskError> {
    let (seed, identity_seed) = (segment.header.seed(), batch::identity_seed(segment.header.identity));
    let (mut offset, mut number) = (SECTOR as u64, segment.header.first_batch);
    let (mut piece, mut wanted) = (Vec::new(), PIECE);
    while offset < end {
        read(segment, offset, (end - offset).min(wanted as u64), &mut piece)?;
        let is_last = offset + piece.len() as u64 == end;
        let (mut rest, mut records) = (&piece[..], Vec::new());
        while !rest.is_empty() {
            let len = BatchHeader::read(rest, seed).map_or(0, |header| batch::padded(header.len));
            wanted = len.max(PIECE);
            if len > rest.len() && !is_last {
                break;
            }
            let len = read_batch(rest, seed, identity_seed, number, &mut records)
                .map_err(|flaw| DiskError::damaged(&segment.path, offset, format!("batch {number} {flaw}")))?;
            rest = &rest[len..];
            offset += len as u64;
            number += 1;
        }
        pace(piece.len());
    }
    Ok(())
}

fn read(segment: &SegmentFile, offset: u64, len: u64, piece: &mut Vec<u8>) -> Result<(), DiskError> {
    piece.resize(len as usize, 0);
    let read = segment.file.read_at(piece, offset).map_err(DiskError::io("read", &segment.path))?;
    if read < piece.len() {
        return Err(DiskError::damaged(&segment.path, offset + read as u64, "the file ends too early"));
    }
    Ok(())
}
