//! Wraps raft: returns what to write to disk, then what is committed.
//!
//! Quirks of raft 0.7 handled here: it silently drops a read index request before the first commit of the term, so we
//! wait for that commit; it draws the election timeout from a thread-local random source, so we set it again from our
//! own; and nothing may be proposed between a `Ready` and its advance, so we advance at once and report the write
//! later.

use std::ops::RangeInclusive;

use raft::{
    Config, RawNode, StateRole,
    eraftpb::{EntryType, HardState},
};
use rand::{Rng, SeedableRng, rngs::SmallRng};

use super::raft_log::RaftLog;

/// In ticks of 100 ms: etcd's defaults of 1 s for an election and 100 ms for a heartbeat.
const ELECTION_TICKS: usize = 10;
const HEARTBEAT_TICKS: usize = 1;
/// Unacknowledged messages to one follower.
const MAX_INFLIGHT: usize = 256;
const MAX_MESSAGE_BYTES: u64 = 1 << 20;

pub(crate) struct Consensus {
    node: RawNode<RaftLog>,
    /// Number of the last `Ready` taken from raft, and of the last one that is being written.
    taken: u64,
    write_done: u64,
    /// The next write, not given to the driver yet.
    unwritten: Option<LogWrite>,
    committed: Committed,
    random: SmallRng,
    term: u64,
    /// A read needs a read index that was not requested yet; a requested one is pending.
    reads_wanted: bool,
    reads_asked: bool,
}

/// What must be written to the WAL before the next step.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct LogWrite {
    /// Indices of new entries, in [`Consensus::log`].
    pub(crate) entries: Option<RangeInclusive<u64>>,
    pub(crate) hard_state: Option<HardState>,
    /// A read index was requested with this write. Reads that waited for one can be answered at that index.
    pub(crate) asked_read_index: bool,
    pub(crate) must_sync: bool,
}

/// Result of a completed write.
#[derive(Debug, Default)]
pub(crate) struct Committed {
    /// Indices of committed entries, in order. False: the entry is raft's own (a configuration change).
    pub(crate) entries: Vec<(u64, bool)>,
    /// Waiting reads can be answered once this index is applied.
    pub(crate) read_index: Option<u64>,
}

// === impl Consensus ===

impl Consensus {
    pub(crate) fn new(member: u64, log: RaftLog, applied: u64, seed: u64) -> Result<Self, raft::Error> {
        let config = Config {
            id: member,
            applied,
            election_tick: ELECTION_TICKS,
            heartbeat_tick: HEARTBEAT_TICKS,
            max_size_per_msg: MAX_MESSAGE_BYTES,
            max_inflight_msgs: MAX_INFLIGHT,
            check_quorum: true,
            pre_vote: true,
            ..Config::default()
        };
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let mut node = RawNode::new(&config, log, &logger)?;
        let alone = node.raft.prs().conf().voters().ids().iter().count() == 1;
        if alone {
            node.campaign()?;
        }
        let term = node.raft.term;
        let random = SmallRng::seed_from_u64(seed);
        Ok(Self {
            node,
            taken: 0,
            write_done: 0,
            unwritten: None,
            committed: Committed::default(),
            random,
            term,
            reads_wanted: false,
            reads_asked: false,
        })
    }

    pub(crate) fn log(&self) -> &RaftLog {
        self.node.store()
    }

    pub(crate) fn forget(&mut self, index: u64) {
        self.node.mut_store().forget(index);
    }

    pub(crate) fn term(&self) -> u64 {
        self.node.raft.term
    }

    /// Member ID of the leader; 0 if there is none.
    pub(crate) fn leader(&self) -> u64 {
        self.node.raft.leader_id
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.node.raft.state == StateRole::Leader
    }

    pub(crate) fn committed(&self) -> u64 {
        self.node.raft.raft_log.committed
    }

    pub(crate) fn tick(&mut self) {
        self.node.tick();
        if self.term != self.node.raft.term {
            self.term = self.node.raft.term;
            let ticks = self.random.random_range(ELECTION_TICKS..2 * ELECTION_TICKS);
            self.node.raft.set_randomized_election_timeout(ticks);
        }
    }

    /// Proposes an entry. Returns false if this member is not the leader.
    pub(crate) fn propose(&mut self, data: Vec<u8>) -> bool {
        self.is_leader() && self.node.propose(Vec::new(), data).is_ok()
    }

    pub(crate) fn want_read(&mut self) {
        self.reads_wanted = true;
    }

    /// The read index, if it is available at once: a single member that leads knows everything that is committed.
    pub(crate) fn read_now(&mut self) -> Option<u64> {
        let raft = &self.node.raft;
        if !(raft.prs().is_singleton() && self.is_leader() && raft.commit_to_current_term()) || self.reads_asked {
            return None;
        }
        self.node.read_index(Vec::new());
        self.node.raft.read_states.pop().map(|read| read.index)
    }

    /// The next write; `None` if there is nothing to do. More can be proposed while it is being written.
    pub(crate) fn next_write(&mut self) -> Option<LogWrite> {
        let mut asked_read_index = false;
        if self.reads_wanted && !self.reads_asked && self.is_leader() && self.node.raft.commit_to_current_term() {
            self.node.read_index(Vec::new());
            (self.reads_wanted, self.reads_asked, asked_read_index) = (false, true, true);
            self.unwritten.get_or_insert_default();
        }
        self.take_ready();
        self.write_done = self.taken;
        self.unwritten.take().map(|next_write| LogWrite { asked_read_index, ..next_write })
    }

    /// Reports that the last [`LogWrite`] is on disk.
    pub(crate) fn write_done(&mut self) -> Committed {
        self.node.on_persist_ready(self.write_done);
        self.take_ready();
        self.node.advance_apply();
        std::mem::take(&mut self.committed)
    }

    fn take_ready(&mut self) {
        if !self.node.has_ready() {
            return;
        }
        let mut ready = self.node.ready();
        self.taken = ready.number();
        let entries = ready.take_entries();
        let next_write = self.unwritten.get_or_insert_default();
        if let Some((first, last)) = entries.first().zip(entries.last()) {
            let first = next_write.entries.as_ref().map_or(first.index, |before| *before.start());
            next_write.entries = Some(first..=last.index);
        }
        next_write.must_sync |= ready.must_sync();
        let log = self.node.mut_store();
        log.append(entries);
        if let Some(hard_state) = ready.hs() {
            log.set_hard_state(hard_state);
            next_write.hard_state = Some(hard_state.clone());
        }
        if let Some(read) = ready.take_read_states().last() {
            self.committed.read_index = Some(read.index);
            self.reads_asked = false;
        }
        let committed = ready.take_committed_entries();
        let ours = |entry: &raft::eraftpb::Entry| (entry.index, entry.entry_type() == EntryType::EntryNormal);
        self.committed.entries.extend(committed.iter().map(ours));
        self.node.advance_append_async(ready);
    }
}
