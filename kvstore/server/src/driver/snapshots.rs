//! Sends snapshots to clients. Each has its own thread, and only one runs at a time, because a snapshot blocks
//! compaction.

mod copy;
mod parts;

use std::{
    collections::VecDeque,
    sync::Arc,
    thread::{self, JoinHandle},
};

use super::{
    SharedCore,
    shared_core::{LockedCore, PartSender},
};
use crate::{core::Failure, shared_state::SharedState};

/// Clients that may wait for their snapshot; more are refused.
const MAX_WAITING: usize = 16;

#[derive(Default)]
pub(super) struct Snapshots {
    waiting: VecDeque<PartSender>,
    snapshotting: Option<JoinHandle<()>>,
}

// === impl Snapshots ===

impl Snapshots {
    fn enqueue(&mut self, parts: PartSender) {
        if self.waiting.len() < MAX_WAITING {
            self.waiting.push_back(parts);
        } else {
            // The client may have disconnected.
            let _ = parts.try_send(Err(Failure::TooManyRequests));
        }
    }

    /// Takes the new requests, and starts the next waiting snapshot once the previous one has ended.
    pub(super) fn start_next(
        &mut self,
        locked: &mut LockedCore,
        shared_core: &Arc<SharedCore>,
        shared: &Arc<SharedState>,
    ) {
        locked.snapshots.drain(..).for_each(|parts| self.enqueue(parts));
        if self.snapshotting.as_ref().is_some_and(|snapshotting| !snapshotting.is_finished()) {
            return;
        }
        self.snapshotting = None;
        let Some(parts) = self.waiting.pop_front() else { return };
        let (shared_core, shared) = (shared_core.clone(), shared.clone());
        let begun = thread::Builder::new().name("snapshot".to_owned()).spawn(move || {
            if let Err(error) = copy::copy(&shared_core, &shared.member, &parts) {
                tracing::warn!(%error, "a snapshot ended early");
                // The client must not mistake the incomplete stream for a complete snapshot.
                let _ = parts.try_send(Err(Failure::Stopped));
            }
        });
        match begun {
            Ok(snapshotting) => self.snapshotting = Some(snapshotting),
            // The client's stream ends before the checksum, so the client notices.
            Err(error) => tracing::error!(%error, "a snapshot cannot begin"),
        }
    }
}

impl Drop for Snapshots {
    /// The store is stopping, which ends the snapshot thread soon.
    fn drop(&mut self) {
        if let Some(snapshotting) = self.snapshotting.take() {
            // Nobody needs the result.
            drop(snapshotting.join());
        }
    }
}
