//! Takes the leader's snapshot: loads it into memory, and writes it as a checkpoint that does not count yet.

use std::{io, path::PathBuf, time::Instant};

use crate::{
    core::{
        checkpoint::{self, CheckpointError},
        message::Envelope,
        state::State,
    },
    disk::{CheckpointWriter, Identity, SharedFiles},
};

#[derive(Clone)]
pub(crate) struct SnapshotInbox {
    pub(super) files: SharedFiles,
    pub(super) dir: PathBuf,
    /// That of the member's files.
    pub(super) identity: Identity,
    pub(super) cluster: u64,
}

/// A whole snapshot. Dropping it removes its file.
pub(crate) struct Received {
    pub(super) envelope: Envelope,
    pub(super) state: State,
    pub(super) file: CheckpointWriter,
}

struct Failed(io::Error);

impl SnapshotInbox {
    /// Blocks until the frames end. Only one may run at a time.
    ///
    /// # Errors
    /// When a frame does not arrive or is damaged, or the disk has no room. The member goes on as it was.
    pub(crate) fn receive(
        &self,
        now: Instant,
        envelope: Envelope,
        frames: impl Iterator<Item = io::Result<Vec<u8>>>,
    ) -> io::Result<Received> {
        let mut frames = frames.peekable();
        let head = frames.peek().and_then(|head| head.as_ref().ok()).ok_or(io::ErrorKind::UnexpectedEof)?;
        let position = checkpoint::position(head).map_err(io::Error::other)?;
        let mut file =
            CheckpointWriter::receive(self.files.clone(), &self.dir, self.identity, position).map_err(told)?;
        let written = frames.map(|frame| {
            let frame = frame.map_err(Failed)?;
            file.write(&frame).map(|()| frame).map_err(|error| Failed(told(error)))
        });
        let state = checkpoint::load(now, written).map_err(|Failed(error)| error)?;
        if state.cluster != self.cluster {
            return Err(io::Error::other(format!("the snapshot is of cluster {:x}", state.cluster)));
        }
        file.seal().map_err(told)?;
        Ok(Received { envelope, state, file })
    }
}

/// Only the text reaches the leader, so it includes the cause.
fn told(error: impl std::error::Error) -> io::Error {
    io::Error::other(error.source().map_or(error.to_string(), |cause| format!("{error}: {cause}")))
}

impl From<CheckpointError> for Failed {
    fn from(error: CheckpointError) -> Self {
        Self(told(error))
    }
}
