//! Writes frames.

use std::io::{self, Write};

use super::{FrameHeader, Kind, RunningChecksum};

/// A stream that is being written.
#[derive(Debug)]
pub(in crate::disk) struct FrameWriter<W> {
    to: W,
    checksums: RunningChecksum,
}

// === impl FrameWriter ===

impl<W: Write> FrameWriter<W> {
    /// Writes the header.
    pub(in crate::disk) fn new(mut to: W, kind: Kind, header: &FrameHeader) -> io::Result<Self> {
        let header = header.encode(kind);
        to.write_all(&header)?;
        Ok(Self { to, checksums: RunningChecksum::new(&header) })
    }

    /// Writes one frame.
    pub(in crate::disk) fn write(&mut self, frame: &[u8]) -> io::Result<()> {
        let len = u32::try_from(frame.len()).ok().filter(|len| *len < super::END);
        let len = len.ok_or_else(|| io::Error::other("a frame is shorter than 4 GiB"))?;
        let crc = self.checksums.checksum(frame);
        self.to.write_all(&crc.to_le_bytes())?;
        self.to.write_all(&len.to_le_bytes())?;
        self.to.write_all(frame)?;
        self.checksums.count(frame, crc);
        Ok(())
    }

    /// Writes the trailer, and returns the underlying writer.
    pub(in crate::disk) fn finish(mut self) -> io::Result<W> {
        self.to.write_all(&self.checksums.trailer())?;
        Ok(self.to)
    }
}
