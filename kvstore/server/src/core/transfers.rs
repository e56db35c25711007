//! Snapshots for followers that need entries which the leader no longer has. A snapshot is the frames of a checkpoint,
//! taken from the leader's memory as fast as the follower takes them.

use std::{collections::BTreeMap, time::Instant};

use raft::eraftpb::{Message, MessageType, Snapshot, SnapshotMetadata};

use super::{
    Core, Failure,
    checkpoint::Checkpointer,
    message::{Body, Envelope},
    state::State,
};

/// A snapshot that is to be sent.
#[derive(Debug)]
pub(crate) struct Transfer {
    pub(crate) id: u64,
    /// Goes before the frames, and is given to [`Core::install`] with their state.
    pub(crate) envelope: Envelope,
}

/// The transfer is no longer wanted.
#[derive(Debug)]
pub(crate) struct Cancelled;

struct Running {
    to: u64,
    index: u64,
    /// `None` after the last frame.
    frames: Option<Checkpointer>,
}

/// The entries that were written since a transfer began. Its follower needs them all, or it would get the next snapshot, and so on.
#[derive(Clone, Copy)]
pub(super) struct Backlog {
    pub(super) after_index: u64,
    /// What the log may hold because of them.
    pub(super) most_bytes: usize,
}

#[derive(Default)]
pub(super) struct Transfers {
    running: BTreeMap<u64, Running>,
    /// Of the transfers that have arrived.
    arrived: Option<Backlog>,
    new: Vec<Transfer>,
}

// === impl Transfers ===

impl Transfers {
    pub(super) fn oldest_index(&self) -> Option<u64> {
        self.running.values().map(|running| running.index).min()
    }

    /// While a transfer runs, nothing is compacted, so the quota bounds the backlog. Afterwards it must shrink. `needed_bytes` is the
    /// size of the log, or 0 if all followers have caught up.
    pub(super) fn backlog(&mut self, needed_bytes: usize, usual_bytes: usize) -> Option<Backlog> {
        let shrunk = |it: Backlog| Backlog { most_bytes: it.most_bytes.min(needed_bytes + usual_bytes / 2), ..it };
        self.arrived = self.arrived.map(shrunk).filter(|backlog| backlog.most_bytes > usual_bytes);
        let Some(index) = self.oldest_index() else { return self.arrived };
        let after_index = self.arrived.map_or(index, |arrived| arrived.after_index.min(index));
        Some(Backlog { after_index, most_bytes: usize::MAX })
    }

    pub(super) fn is_reading(&self) -> bool {
        self.running.values().any(|running| running.frames.is_some())
    }
}

// === impl Core ===

impl Core {
    /// Each must be ended by [`end_transfer`](Self::end_transfer).
    pub(crate) fn take_transfers(&mut self) -> Vec<Transfer> {
        std::mem::take(&mut self.transfers.new)
    }

    /// The next frame; `None` after the last.
    pub(crate) fn next_transfer_frame(&mut self, id: u64) -> Result<Option<Vec<u8>>, Cancelled> {
        let running = self.transfers.running.get_mut(&id).ok_or(Cancelled)?;
        let frame = running.frames.as_mut().and_then(|frames| frames.next(&self.state));
        if frame.is_none() {
            running.frames = None;
        }
        Ok(frame)
    }

    pub(crate) fn end_transfer(&mut self, id: u64, has_arrived: bool) {
        if let Some(running) = self.transfers.running.remove(&id) {
            self.consensus.report_snapshot(running.to, has_arrived);
            if has_arrived {
                self.counts.snapshots_sent += 1;
                let after_index = self.transfers.arrived.map_or(running.index, |it| it.after_index.min(running.index));
                self.transfers.arrived = Some(Backlog { after_index, most_bytes: usize::MAX });
            }
        }
    }

    /// Replaces the state by the leader's, unless this member has caught up meanwhile. Returns the state that is no longer
    /// needed, so that the caller can free it without holding others up.
    ///
    /// No write may be waiting or in progress. If the state was replaced, the next write says so.
    pub(crate) fn install(&mut self, now: Instant, envelope: Envelope, mut state: State) -> State {
        let (from, own) = (envelope.from, self.state.member);
        let Some(Body::Raft(message)) = self.open(now, envelope) else { return state };
        let is_snapshot = |message: &Message| message.msg_type() == MessageType::MsgSnapshot;
        let Some(mut message) = message.into_raft(from, own).filter(is_snapshot) else { return state };
        let conf_state = Some(state.members.conf_state(own));
        let metadata = Some(SnapshotMetadata { conf_state, index: state.applied, term: state.applied_term });
        message.snapshot = Some(Snapshot { data: Vec::new(), metadata });
        self.consensus.step(message);
        self.follow_leader(now);
        if self.consensus.has_new_snapshot() {
            state.member = own;
            std::mem::swap(&mut self.state, &mut state);
            self.follow_install();
        }
        self.advance(now);
        state
    }

    pub(super) fn begin_transfer(&mut self, message: Message) {
        // The message may have waited for a write while the leader changed.
        if !self.consensus.is_leader() || message.term != self.consensus.term() {
            return;
        }
        let (id, to, frames) = (self.next_id(), message.to, Checkpointer::new(&self.state));
        let frames = Some(if self.runs_0_3(to) { frames.with_whole_keys_up_to(usize::MAX) } else { frames });
        self.consensus.begin_snapshot(to, self.state.applied);
        self.transfers.running.retain(|_, running| running.to != to);
        self.transfers.running.insert(id, Running { to, index: self.state.applied, frames });
        let envelope = self.envelope(to, Body::Raft(message.into()));
        self.transfers.new.push(Transfer { id, envelope });
    }

    pub(super) fn cancel_transfers(&mut self) {
        self.transfers = Transfers::default();
    }

    /// Ends or moves all that refers to the old state.
    fn follow_install(&mut self) {
        self.counts.installs += 1;
        self.counts.member_lists += 1;
        self.checkpointer = None;
        self.stop_counting_leases();
        self.fail_proposals_up_to(self.state.applied_term);
        let jobs = self.jobs.drain(..).chain(self.large_ranges.drain(..).map(|(_, job)| job));
        self.answers.extend(jobs.filter_map(|job| Some((job.call?, Err(Failure::Timeout)))));
        self.hub.continue_in(&self.state.store);
        self.recheck_watches();
    }
}
