//! The store as a state machine without I/O. Inputs are requests, messages of other members, ticks and completed writes;
//! outputs are responses, watch messages, messages to other members and the next write. It has no clock, socket, task,
//! disk or random source.
//!
//! ```text
//!  handle_request ─┬─ reads ──> wait for a read index ──> answered from the state
//!                  └─ writes ─> the leader's log ─> next_write() ─> [disks] ─> write_done() ─> applied ─> answered, published
//! ```
//! Nothing is applied before it is on a quorum's disks and on this one's. Long work (large ranges, hashes, compaction,
//! lagging watches) runs in slices, one per driver iteration.

mod alarms;
mod answers;
mod apply;
mod audit;
pub(crate) mod auth;
pub(crate) mod checkpoint;
pub(crate) mod consensus;
mod encode;
mod entry;
mod failure;
mod halt;
mod hash;
mod hash_check;
mod history;
mod jobs;
mod large_answers;
mod lease_calls;
mod leases;
mod member_calls;
pub(crate) mod members;
pub(crate) mod message;
mod name;
mod options;
mod peers;
mod proposals;
pub(crate) mod raft_log;
mod reads;
mod request;
mod room;
mod snapshot;
pub(crate) mod span;
pub(crate) mod state;
mod store;
mod transfers;
mod warnings;
mod watch;
mod witness;

#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeSet, VecDeque},
    time::{Duration, Instant},
};

use bytes::Bytes;
use rand::{RngExt, SeedableRng, rngs::SmallRng};

use checkpoint::Checkpointer;
use consensus::Consensus;
use jobs::{Job, QueuedJob};
use raft_log::RaftLog;
use state::{State, Write};
use watch::Hub;

pub(crate) use apply::apply_alone;
pub(crate) use audit::Audit;
pub(crate) use auth::{Auth, Caller, Proof};
pub(crate) use encode::varint;
pub(crate) use failure::Failure;
pub(crate) use halt::Halt;
pub(crate) use leases::MIN_TTL_SECS;
pub(crate) use options::Options;
pub(crate) use request::{LeaseCall, Read, Request, StreamRequest};
pub(crate) use snapshot::SnapshotMeta;
pub(crate) use store::VersionPlace;
pub(crate) use transfers::Transfer;
pub(crate) use warnings::SecondStore;
pub(crate) use watch::{Outgoing, StreamId};
pub(crate) use witness::Statement;

/// Elections without a leader after which streams that need one are ended, as in etcd.
const CUT_OFF_AFTER: u32 = 3;

/// Identifies a request until it is answered. Not to be confused with the tokens of authenticated users.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct CallId(pub(crate) u64);

/// The encoded response, or why the request was refused.
pub(crate) type Answer = Result<Bytes, Failure>;

/// Limits, with etcd's names and defaults where etcd has them.
#[derive(Debug, Clone)]
pub(crate) struct Limits {
    pub(crate) max_request_bytes: usize,
    pub(crate) max_txn_ops: usize,
    pub(crate) quota_bytes: u64,
    pub(crate) notify_every: Duration,
}

/// Events since the start.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Counts {
    pub(crate) leader_changes: u64,
    pub(crate) failed_proposals: u64,
    pub(crate) snapshots_sent: u64,
    /// Times that the state was replaced by the leader's.
    pub(crate) installs: u64,
    /// Times that the list of members may have changed.
    pub(crate) member_lists: u64,
}

pub(crate) struct Core {
    consensus: Consensus,
    state: State,
    hub: Hub,
    limits: Limits,
    options: Options,
    /// Added to a call ID to make the request ID in the log. Random for each start, so that entries of another member or
    /// of an earlier run never match a request of this one.
    id_base: u64,
    own_ids: u64,
    ticks: u64,
    /// The term and the leader that the parts below know of.
    leadership: (u64, u64),
    leaderless_since: Option<Instant>,
    proposals: proposals::Proposals,
    reads: reads::Reads,
    lease_calls: lease_calls::LeaseCalls,
    member_calls: member_calls::MemberCalls,
    peers: peers::Peers,
    transfers: transfers::Transfers,
    hash_check: hash_check::HashCheck,
    jobs: VecDeque<QueuedJob>,
    /// Ranges that have turned out to be large, and wait for their turn since this tick.
    large_ranges: VecDeque<(u64, QueuedJob)>,
    large_answers: large_answers::LargeAnswers,
    /// Compactions with `physical`, answered when everything is freed.
    awaiting_sweep: Vec<(CallId, Bytes)>,
    checkpointer: Option<Checkpointer>,
    /// A client's snapshot is in progress.
    snapshotting: bool,
    /// The request ID of the last change of the NOSPACE alarm that this member proposed.
    space_alarm: Option<u64>,
    lacks_room: bool,
    has_lost_files: bool,
    /// Voters whose disk is full, or was when their alarm was raised.
    were_full: BTreeSet<u64>,
    warnings: warnings::Warnings,
    answers: Vec<(CallId, Answer)>,
    audits: Vec<Audit>,
    counts: Counts,
    stopped: Option<Halt>,
}

// === impl Core ===

impl Core {
    /// `log` goes on from `state`. All chance comes from `seed`.
    ///
    /// # Errors
    /// When raft refuses the log or the options.
    pub(crate) fn new(
        mut state: State,
        log: RaftLog,
        limits: Limits,
        options: Options,
        seed: u64,
    ) -> Result<Self, raft::Error> {
        let mut random = SmallRng::seed_from_u64(seed);
        state.leases.pause();
        Ok(Self {
            consensus: Consensus::new(state.member, log, state.applied, options.election_ticks, random.random())?,
            hub: Hub::new(state.store.revision(), limits.max_request_bytes, limits.notify_every),
            stopped: state.members.removed.contains(&state.member).then_some(Halt::Removed),
            state,
            limits,
            options,
            id_base: random.random(),
            own_ids: 0,
            ticks: 0,
            leadership: (0, 0),
            leaderless_since: None,
            proposals: Default::default(),
            reads: Default::default(),
            lease_calls: Default::default(),
            member_calls: Default::default(),
            peers: Default::default(),
            transfers: Default::default(),
            hash_check: Default::default(),
            jobs: VecDeque::new(),
            large_ranges: VecDeque::new(),
            large_answers: Default::default(),
            awaiting_sweep: Vec::new(),
            checkpointer: None,
            snapshotting: false,
            space_alarm: None,
            lacks_room: false,
            has_lost_files: false,
            were_full: BTreeSet::new(),
            warnings: warnings::Warnings::default(),
            answers: Vec::new(),
            audits: Vec::new(),
            counts: Counts::default(),
        })
    }

    pub(crate) fn options(&self) -> &Options {
        &self.options
    }

    /// Completes the options by what is known only once the member listens.
    pub(crate) fn set_listeners(&mut self, client_urls: Vec<String>, listens_for_peers: bool) {
        (self.options.own.client_urls, self.options.listens) = (client_urls, listens_for_peers);
    }

    pub(crate) fn counts(&self) -> Counts {
        self.counts
    }

    /// Member ID of the leader; 0 if there is none, or if this member cannot follow it because its disk hangs.
    pub(crate) fn leader(&self) -> u64 {
        if self.consensus.is_hung() { 0 } else { self.consensus.leader() }
    }

    /// Whether this member has had no leader for so long that its clients should go to another.
    pub(crate) fn is_cut_off(&self, now: Instant) -> bool {
        self.leaderless_since.is_some_and(|since| now >= since + CUT_OFF_AFTER * self.options.election())
    }

    /// Whether something waits for [`advance`](Self::advance) that should not wait for this member's disk, too.
    pub(crate) fn has_urgent_work(&self) -> bool {
        let forwards = self.proposals.has_unsent() && !self.consensus.is_leader();
        forwards || self.reads.is_round_due() || self.peers.has_outgoing()
    }

    pub(crate) fn state(&self) -> &State {
        &self.state
    }

    pub(crate) fn consensus(&self) -> &Consensus {
        &self.consensus
    }

    pub(crate) fn hub(&self) -> &Hub {
        &self.hub
    }

    pub(crate) fn pending_count(&self) -> usize {
        self.proposals.count()
    }

    /// The response, if the request could be answered at once from the applied state.
    pub(crate) fn take_answer(&mut self, call: CallId) -> Option<Answer> {
        self.answers.pop_if(|(answered, _)| *answered == call).map(|(_, answer)| answer)
    }

    pub(crate) fn take_answers(&mut self) -> Vec<(CallId, Answer)> {
        std::mem::take(&mut self.answers)
    }

    pub(crate) fn take_audits(&mut self) -> Vec<Audit> {
        std::mem::take(&mut self.audits)
    }

    pub(crate) fn take_outgoing(&mut self) -> Vec<Outgoing> {
        self.hub.take_outgoing()
    }

    /// When [`advance`](Self::advance) has events for watches, even without another input.
    pub(crate) fn next_publish(&self) -> Option<Instant> {
        self.hub.next_publish()
    }

    /// If set, the process must end.
    pub(crate) fn stopped(&self) -> Option<&Halt> {
        self.stopped.as_ref()
    }

    pub(crate) fn handle_tick(&mut self, now: Instant) {
        self.ticks += 1;
        self.consensus.tick();
        self.follow_leader(now);
        self.leaderless_since = (self.leader() == 0).then(|| self.leaderless_since.unwrap_or(now));
        self.time_out_proposals(now);
        self.time_out_reads(now);
        self.time_out_large_ranges();
        self.repeat_lease_questions(now);
        self.expire_leases(now);
        self.tick_members(now);
        self.compare_hashes(now);
        self.share_room(now);
        self.ping(now);
        self.hub.notify(now, self.header());
    }

    pub(crate) fn handle_stream(&mut self, now: Instant, stream: StreamId, request: StreamRequest) {
        let header = self.header();
        match request {
            StreamRequest::Open => self.hub.open(now, stream),
            StreamRequest::Create(create, caller) => {
                let permitted = self.state.auth.permit_watch(&caller, &watch::span(&create));
                if let Err(failure) = permitted {
                    self.audits.push(Audit::Refused { caller: caller.clone(), failure });
                }
                self.hub.create(stream, &create, (caller, permitted), header);
            }
            StreamRequest::Cancel(id) => self.hub.cancel(stream, id, header),
            StreamRequest::Progress => self.hub.ask_progress(stream, header),
            StreamRequest::Full => self.hub.set_full(stream),
            StreamRequest::Ready => self.hub.set_ready(stream),
            StreamRequest::Close => self.hub.close(stream),
        }
    }

    /// Starts a checkpoint of the applied state; returns its index and term.
    pub(crate) fn begin_checkpoint(&mut self) -> (u64, u64) {
        self.checkpointer = Some(Checkpointer::new(&self.state));
        (self.state.applied, self.state.applied_term)
    }

    /// The next frame of the checkpoint; `None` when it is complete.
    pub(crate) fn next_frame(&mut self) -> Option<Vec<u8>> {
        let frame = self.checkpointer.as_mut().and_then(|checkpointer| checkpointer.next(&self.state));
        if frame.is_none() {
            self.end_checkpoint();
        }
        frame
    }

    /// Ends the checkpoint, complete or not.
    pub(crate) fn end_checkpoint(&mut self) {
        self.checkpointer = None;
    }

    pub(crate) fn quota_bytes(&self) -> u64 {
        self.limits.quota_bytes
    }

    /// On the leader: proposes a compaction for `--auto-compaction-retention`. Returns false on other members.
    pub(crate) fn compact_automatically(&mut self, now: Instant, revision: i64) -> bool {
        let compact = crate::pb::etcdserverpb::CompactionRequest { revision, physical: false };
        let entry = (entry::Kind::Compact, 0, prost::Message::encode_to_vec(&compact).into());
        self.consensus.is_leader().then(|| self.submit_own(now, entry, Write::Compact(compact))).is_some()
    }

    fn header(&self) -> encode::Header {
        self.state.header(self.consensus.term())
    }

    fn answer(&mut self, call: CallId, answer: Answer) {
        self.answers.push((call, answer));
    }

    /// An ID for something of the store itself. Those of requests count up from `id_base`, and these down.
    fn next_id(&mut self) -> u64 {
        self.own_ids += 1;
        self.id_base.wrapping_sub(self.own_ids)
    }
}
