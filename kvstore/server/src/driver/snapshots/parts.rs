//! Cuts a stream into parts, each with the number of bytes that remain, as etcd's clients expect.

use std::{
    io::{self, Write},
    thread,
    time::{Duration, Instant},
};

use bytes::{Bytes, BytesMut};
use tokio::sync::mpsc::error::TrySendError;

use crate::driver::{SharedCore, shared_core::PartSender};

/// Far below gRPC's limit of 2 MiB.
const PART_BYTES: usize = 64 << 10;
/// Delay before retrying when the client is slower than we are. It has enough queued parts to stay busy for longer.
const PAUSE: Duration = Duration::from_millis(5);
/// A client that takes nothing for so long loses its snapshot, which holds up all others and compaction.
const PATIENCE: Duration = Duration::from_secs(60);

pub(super) struct PartWriter<'a> {
    shared_core: &'a SharedCore,
    parts: &'a PartSender,
    part: BytesMut,
    left: u64,
}

// === impl PartWriter ===

impl<'a> PartWriter<'a> {
    /// `left` is the length of the snapshot without its checksum.
    pub(super) fn new(shared_core: &'a SharedCore, parts: &'a PartSender, left: u64) -> Self {
        Self { shared_core, parts, part: BytesMut::new(), left }
    }

    /// Sends the last, incomplete part.
    pub(super) fn flush_part(&mut self) -> io::Result<()> {
        let part = self.part.split().freeze();
        if part.is_empty() { Ok(()) } else { self.send(part) }
    }

    /// # Errors
    /// When the client disconnects or stalls, or the store stops.
    pub(super) fn send(&mut self, part: Bytes) -> io::Result<()> {
        self.left = self.left.saturating_sub(part.len() as u64);
        let mut part = Ok((part, self.left));
        let began = Instant::now();
        while began.elapsed() < PATIENCE {
            match self.parts.try_send(part) {
                Ok(()) => return Ok(()),
                Err(TrySendError::Closed(_)) => return Err(io::Error::other("its client is gone")),
                Err(TrySendError::Full(back)) => part = back,
            }
            if self.shared_core.lock().stopping {
                return Err(io::Error::other("the store stops"));
            }
            thread::sleep(PAUSE);
        }
        Err(io::Error::other(format!("its client has taken nothing for {PATIENCE:?}")))
    }
}

impl Write for PartWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(PART_BYTES - self.part.len());
        self.part.extend_from_slice(&bytes[..taken]);
        if self.part.len() == PART_BYTES {
            self.flush_part()?;
        }
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
