//! Wraps raft: returns what to write to disk, what to send, and what is committed.
//!
//! One write is on its way to the disk at a time; what raft produces meanwhile is merged into the next. A leader's
//! messages leave at once. Votes and acknowledgements leave only after the write that they promise.
//!
//! Quirks of raft 0.7 handled here:
//! - It silently drops a read index request before the first commit of the term, so we wait for that commit.
//! - It releases stale reads if it sees a read's context twice. So only the leader makes contexts, each once.
//! - It draws the election timeout from a thread-local random source, so we set it again from our own.
//! - It panics if it wins an election while entries are unwritten, so the election timer stands still until they are.
//! - Nothing may be proposed between a `Ready` and its advance, so we advance at once and report the write later.

mod leadership;

use std::{collections::VecDeque, ops::RangeInclusive};

use raft::{
    Config, RawNode, SnapshotStatus, StateRole,
    eraftpb::{ConfChange, ConfChangeType, ConfState, Entry, HardState, Message, MessageType},
};
use rand::{SeedableRng, rngs::SmallRng};

use super::{
    members::{Action, MemberChange},
    message::Progress,
    raft_log::RaftLog,
};

/// Unacknowledged messages to one follower.
const MAX_INFLIGHT: usize = 64;
pub(super) const MAX_MESSAGE_BYTES: usize = 1 << 20;

pub(crate) struct Consensus {
    node: RawNode<RaftLog>,
    /// Number of the last `Ready` taken from raft.
    taken: u64,
    /// The next write. It is due once `must_sync` is set; a commit index alone waits for the next one that is, or for two ticks.
    unwritten: LogWrite,
    must_sync: bool,
    has_commit_waited: bool,
    writing: Option<Writing>,
    written_term: u64,
    /// Messages that wait for the write of the `Ready` with their number.
    held: VecDeque<(u64, Message)>,
    outgoing: Vec<Message>,
    election_ticks: usize,
    /// Ticks without a leader after which this member campaigns.
    timeout_ticks: usize,
    random: SmallRng,
}

/// What must be written and synced.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct LogWrite {
    pub(crate) install: Option<Install>,
    /// Indices of new entries, in [`Consensus::log`].
    pub(crate) entries: Option<RangeInclusive<u64>>,
    pub(crate) hard_state: Option<HardState>,
}

/// A snapshot of the leader replaces state and log.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Install {
    pub(crate) index: u64,
    /// The old entry at that index, if others follow it. Writing it again removes those, which must happen first: after
    /// a crash they would seem to continue the snapshot.
    pub(crate) cut: Option<Entry>,
}

/// The write that is on its way to the disk.
struct Writing {
    number: u64,
    term: u64,
    installs: bool,
    /// How long it has lasted.
    ticks: usize,
}

/// What raft has decided.
#[derive(Debug, Default)]
pub(crate) struct Decided {
    /// Entries that are committed and written here.
    pub(crate) committed: Option<RangeInclusive<u64>>,
    /// ID and index of a confirmed read.
    pub(crate) read: Option<(u64, u64)>,
}

// === impl Consensus ===

impl Consensus {
    pub(crate) fn new(
        member: u64,
        log: RaftLog,
        applied: u64,
        election_ticks: usize,
        seed: u64,
    ) -> Result<Self, raft::Error> {
        let config = Config {
            id: member,
            applied,
            election_tick: election_ticks,
            heartbeat_tick: 1,
            max_size_per_msg: MAX_MESSAGE_BYTES as u64,
            max_inflight_msgs: MAX_INFLIGHT,
            check_quorum: true,
            pre_vote: true,
            ..Config::default()
        };
        let node = RawNode::new(&config, log, &slog::Logger::root(slog::Discard, slog::o!()))?;
        let mut consensus = Self {
            written_term: node.raft.term,
            node,
            taken: 0,
            unwritten: LogWrite::default(),
            must_sync: false,
            has_commit_waited: false,
            writing: None,
            held: VecDeque::new(),
            outgoing: Vec::new(),
            election_ticks,
            timeout_ticks: 0,
            random: SmallRng::seed_from_u64(seed),
        };
        consensus.draw_timeout();
        Ok(consensus)
    }

    pub(crate) fn log(&self) -> &RaftLog {
        self.node.store()
    }

    pub(crate) fn log_mut(&mut self) -> &mut RaftLog {
        self.node.mut_store()
    }

    pub(crate) fn term(&self) -> u64 {
        self.node.raft.term
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.node.raft.state == StateRole::Leader
    }

    pub(crate) fn committed(&self) -> u64 {
        self.node.raft.raft_log.committed
    }

    pub(crate) fn last_index(&self) -> u64 {
        self.node.raft.raft_log.last_index()
    }

    /// `None` for an entry that is not in the log.
    pub(crate) fn term_at(&self, index: u64) -> Option<u64> {
        self.node.raft.raft_log.term(index).ok().filter(|term| *term != 0)
    }

    pub(crate) fn progress(&self) -> Progress {
        let log = &self.node.raft.raft_log;
        Progress { term: self.written_term, index: log.committed.min(log.persisted) }
    }

    /// What the leader knows of a follower; `None` on other members.
    pub(crate) fn follower(&self, id: u64) -> Option<&raft::Progress> {
        self.node.raft.prs().get(id).filter(|_| self.is_leader())
    }

    /// Whether entries can be appended now. raft drops them while it hands the leadership over.
    pub(crate) fn can_append(&self) -> bool {
        self.is_leader() && self.node.raft.lead_transferee.is_none()
    }

    /// Whether a change of members can be appended now: all earlier ones must be applied.
    pub(crate) fn can_change_members(&self) -> bool {
        self.can_append() && !self.node.raft.has_pending_conf()
    }

    /// Appends entries, which followers get in one message. Needs [`can_append`](Self::can_append).
    pub(crate) fn append(&mut self, entries: impl Iterator<Item = Vec<u8>>) {
        let entries = entries.map(|data| Entry { data, ..Entry::default() }).collect();
        let (msg_type, from) = (MessageType::MsgPropose as i32, self.node.raft.id);
        // Fails only on a member that was removed.
        let _ = self.node.step(Message { msg_type, from, entries, ..Message::default() });
    }

    /// Needs [`can_change_members`](Self::can_change_members).
    pub(crate) fn append_change(&mut self, change: &MemberChange, data: Vec<u8>) {
        // Fails only on a member that was removed.
        let _ = self.node.propose_conf_change(Vec::new(), ConfChange { context: data, ..conf_change(change) });
    }

    /// Tells raft of a change that was applied to the list of members.
    pub(crate) fn apply_change(&mut self, change: &MemberChange, members: ConfState) -> Result<(), raft::Error> {
        self.node.apply_conf_change(&conf_change(change))?;
        self.node.mut_store().set_members(members);
        Ok(())
    }

    /// Makes the commit index durable, so that a start applies what is applied now without asking another member.
    pub(crate) fn sync_commit(&mut self) {
        self.must_sync |= self.unwritten.hard_state.is_some();
    }

    /// After a crash, only a member that knows a write to be committed can tell that a majority has forgotten it.
    fn sync_idle_commit(&mut self) {
        let is_waiting = self.unwritten.hard_state.is_some() && self.writing.is_none();
        if is_waiting && !self.node.raft.prs().is_singleton() {
            self.must_sync |= std::mem::replace(&mut self.has_commit_waited, true);
        }
    }

    /// The read index, if it is available at once: the only voter knows everything that is committed.
    pub(crate) fn read_now(&self) -> Option<u64> {
        (self.node.raft.prs().is_singleton() && self.can_read()).then(|| self.committed())
    }

    pub(crate) fn can_read(&self) -> bool {
        self.is_leader() && self.node.raft.commit_to_current_term()
    }

    /// Asks a quorum to confirm that this member leads. Needs [`can_read`](Self::can_read), and an ID that is new.
    pub(crate) fn confirm(&mut self, id: u64) {
        self.node.read_index(id.to_le_bytes().to_vec());
    }

    pub(crate) fn step(&mut self, message: Message) {
        // raft would look for entries that the snapshot has replaced. The sender repeats what matters.
        if !self.is_installing() {
            // Fails for answers of members that are no longer known.
            let _ = self.node.step(message);
        }
    }

    /// Whether a snapshot is the next write, or the current one.
    pub(crate) fn is_installing(&self) -> bool {
        self.unwritten.install.is_some() || self.writing.as_ref().is_some_and(|writing| writing.installs)
    }

    /// Whether raft has accepted a snapshot that [`decide`](Self::decide) has not taken yet.
    pub(crate) fn has_new_snapshot(&self) -> bool {
        self.node.snap().is_some()
    }

    /// A snapshot is newer than raft takes it to be. It would otherwise go on with entries that are gone, and so with the next snapshot.
    pub(crate) fn begin_snapshot(&mut self, to: u64, index: u64) {
        if let Some(follower) = self.node.raft.mut_prs().get_mut(to).filter(|follower| follower.pending_snapshot != 0) {
            follower.pending_snapshot = index;
        }
    }

    pub(crate) fn report_snapshot(&mut self, to: u64, has_arrived: bool) {
        self.node.report_snapshot(to, if has_arrived { SnapshotStatus::Finish } else { SnapshotStatus::Failure });
    }

    pub(crate) fn take_messages(&mut self) -> Vec<Message> {
        std::mem::take(&mut self.outgoing)
    }

    pub(crate) fn has_write(&self) -> bool {
        self.must_sync
    }

    /// The next write; `None` if there is nothing to do. More can be proposed while it is being written.
    pub(crate) fn next_write(&mut self) -> Option<LogWrite> {
        if !std::mem::take(&mut self.must_sync) {
            return None;
        }
        self.has_commit_waited = false;
        let write = std::mem::take(&mut self.unwritten);
        let term = write.hard_state.as_ref().map_or(self.written_term, |hard_state| hard_state.term);
        self.writing = Some(Writing { number: self.taken, term, installs: write.install.is_some(), ticks: 0 });
        Some(write)
    }

    /// Reports that the last [`LogWrite`] is on disk.
    pub(crate) fn write_done(&mut self) {
        let Some(written) = self.writing.take() else { return };
        self.written_term = written.term;
        self.release(if self.must_sync { written.number } else { self.taken });
    }

    /// Reports how far entries are applied.
    pub(crate) fn applied(&mut self, index: u64) {
        if !self.is_installing() {
            self.node.advance_apply_to(index);
        }
    }

    /// Takes what raft has decided since the last call; `None` if there is nothing.
    pub(crate) fn decide(&mut self) -> Option<Decided> {
        if !self.node.has_ready() {
            return None;
        }
        let mut ready = self.node.ready();
        self.taken = ready.number();
        self.must_sync |= ready.must_sync();
        let log = self.node.mut_store();
        if let Some(snapshot) = ready.snapshot().metadata.clone().filter(|snapshot| snapshot.index > 0) {
            let cut = log.get(snapshot.index + 1).and(log.get(snapshot.index)).cloned();
            self.unwritten.install = Some(Install { index: snapshot.index, cut });
            log.replace(snapshot);
        }
        let entries = ready.take_entries();
        if let Some((first, last)) = entries.first().zip(entries.last()) {
            // A new leader may replace entries before those that wait.
            let waiting = self.unwritten.entries.as_ref().map_or(u64::MAX, |waiting| *waiting.start());
            self.unwritten.entries = Some(first.index.min(waiting)..=last.index);
        }
        log.append(entries);
        if let Some(hard_state) = ready.hs() {
            self.unwritten.hard_state = Some(hard_state.clone());
        }
        for message in ready.take_messages() {
            // The only voter leads before its term is written. After a crash it would use that term again, for other entries.
            if message.term == self.written_term { self.outgoing.push(message) } else { self.hold(message) }
        }
        for message in ready.take_persisted_messages() {
            // This answer promises no more than the term, and reads wait for it.
            let is_free = message.msg_type() == MessageType::MsgHeartbeatResponse && message.term == self.written_term;
            if is_free && !self.is_slow() { self.outgoing.push(message) } else { self.hold(message) }
        }
        let read = ready.take_read_states().pop();
        let read = read.and_then(|read| Some((u64::from_le_bytes(read.request_ctx.try_into().ok()?), read.index)));
        let committed = ready.take_committed_entries();
        let committed = committed.first().zip(committed.last()).map(|(first, last)| first.index..=last.index);
        self.node.advance_append_async(ready);
        if !self.must_sync && self.writing.is_none() {
            self.release(self.taken);
        }
        Some(Decided { committed, read })
    }

    fn hold(&mut self, message: Message) {
        // While the disk hangs, heartbeats go on. raft copes with lost messages.
        if self.held.len() < 16 * MAX_INFLIGHT {
            self.held.push_back((self.taken, message));
        }
    }

    /// Everything up to the `Ready` with this number is on disk.
    fn release(&mut self, number: u64) {
        self.node.on_persist_ready(number);
        let free = self.held.partition_point(|(needed, _)| *needed <= number);
        self.outgoing.extend(self.held.drain(..free).map(|(_, message)| message));
    }
}

fn conf_change(change: &MemberChange) -> ConfChange {
    let kind = match change.action() {
        Action::Remove => ConfChangeType::RemoveNode,
        Action::Add if change.member.is_learner => ConfChangeType::AddLearnerNode,
        _ => ConfChangeType::AddNode,
    };
    ConfChange { change_type: kind as i32, node_id: change.member.id, ..ConfChange::default() }
}
