//! The store as a state machine without I/O. Inputs are requests, ticks and completed writes; outputs are responses,
//! watch messages and the next write. It has no clock, socket, task, disk or random source.
//!
//! ```text
//!  handle_request ─┬─ reads ──> wait for a read index ──> answered from the state
//!                  └─ writes ─> proposed ─> next_write() ─> [disk] ─> write_done() ─> applied ─> answered, published
//! ```
//! Nothing is applied before it is on disk. Long work (large ranges, hashes, compaction, lagging watches) runs in
//! slices, one per driver iteration.

mod answers;
mod apply;
mod audit;
pub(crate) mod auth;
pub(crate) mod checkpoint;
pub(crate) mod consensus;
mod encode;
mod entry;
mod failure;
mod hash;
mod leases;
pub(crate) mod raft_log;
mod request;
mod snapshot;
mod span;
pub(crate) mod state;
mod store;
mod watch;

#[cfg(test)]
mod tests;

use std::{
    collections::{HashMap, VecDeque},
    time::{Duration, Instant},
};

use bytes::Bytes;

use apply::ApplyError;
use auth::Principal;
use checkpoint::Checkpointer;
use consensus::Consensus;
use entry::Entry;
use hash::HashJob;
use state::{RangeJob, State, Write};
use watch::Hub;

pub(crate) use audit::Audit;
pub(crate) use auth::{Auth, Caller, Proof};
pub(crate) use encode::varint;
pub(crate) use failure::Failure;
pub(crate) use leases::MIN_TTL_SECS;
pub(crate) use request::{Read, Request, StreamRequest};
pub(crate) use snapshot::SnapshotMeta;
pub(crate) use store::VersionPlace;
pub(crate) use watch::{Outgoing, StreamId};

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

/// Writes that may be proposed and not applied yet: etcd's limit for the same.
const MAX_PENDING: usize = 5_000;

/// A write that was proposed and is not applied yet.
struct Pending {
    call: Option<CallId>,
    principal: Principal,
    write: Write,
    physical: bool,
}

/// A long read, and the revision of the permissions when it started.
struct QueuedJob {
    call: CallId,
    permitted_at: Option<u64>,
    job: Job,
}

enum Job {
    Range(Box<RangeJob>),
    Hash(HashJob),
}

pub(crate) struct Core {
    consensus: Consensus,
    state: State,
    hub: Hub,
    limits: Limits,
    /// Added to a call ID to make the request ID in the log. Random for each start, so that entries of an earlier run
    /// never match a request of this one.
    id_base: u64,
    next_internal: u64,
    pending: HashMap<u64, Pending>,
    /// Linearizable reads that wait until the next read index is requested, and those that wait for the result of the
    /// current one.
    new_reads: Vec<(CallId, Caller, Read)>,
    reads_at_index: Vec<(CallId, Caller, Read)>,
    jobs: VecDeque<QueuedJob>,
    /// Compactions with `physical`, answered when everything is freed.
    awaiting_sweep: Vec<(CallId, Bytes)>,
    checkpointer: Option<Checkpointer>,
    /// A client's snapshot is in progress.
    snapshotting: bool,
    /// The NOSPACE alarm was proposed and is not applied yet.
    space_alarmed: bool,
    answers: Vec<(CallId, Answer)>,
    audits: Vec<Audit>,
    stopped: Option<ApplyError>,
}

// === impl Core ===

impl Core {
    pub(crate) fn new(consensus: Consensus, state: State, limits: Limits, id_base: u64) -> Self {
        let hub = Hub::new(state.store.revision(), limits.max_request_bytes, limits.notify_every);
        Self {
            consensus,
            state,
            hub,
            limits,
            id_base,
            next_internal: 0,
            pending: HashMap::new(),
            new_reads: Vec::new(),
            reads_at_index: Vec::new(),
            jobs: VecDeque::new(),
            awaiting_sweep: Vec::new(),
            checkpointer: None,
            snapshotting: false,
            space_alarmed: false,
            answers: Vec::new(),
            audits: Vec::new(),
            stopped: None,
        }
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
        self.pending.len()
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

    /// Why this version cannot apply the log. If set, the process must end.
    pub(crate) fn stopped(&self) -> Option<&ApplyError> {
        self.stopped.as_ref()
    }

    pub(crate) fn handle_tick(&mut self, now: Instant) {
        self.consensus.tick();
        self.hub.notify(now, self.header());
        self.expire(now);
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
        self.update_sweep_pause();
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
        self.update_sweep_pause();
    }

    pub(crate) fn is_full(&self) -> bool {
        self.state.alarms.iter().any(|(kind, _)| *kind == state::NO_SPACE)
    }

    pub(crate) fn quota_bytes(&self) -> u64 {
        self.limits.quota_bytes
    }

    /// Proposes a compaction for `--auto-compaction-retention`.
    pub(crate) fn compact_automatically(&mut self, revision: i64) {
        let compact = crate::pb::etcdserverpb::CompactionRequest { revision, physical: false };
        let raw = prost::Message::encode_to_vec(&compact).into();
        self.propose_internal((entry::Kind::Compact, 0, raw), Write::Compact(compact));
    }

    /// Proposes the NOSPACE alarm. Once it is applied, writes that need space are refused until an operator disarms it.
    pub(crate) fn raise_no_space(&mut self) {
        if self.space_alarmed || self.is_full() {
            return;
        }
        let alarm = crate::pb::etcdserverpb::AlarmRequest {
            action: crate::pb::etcdserverpb::alarm_request::AlarmAction::Activate as i32,
            member_id: self.state.member,
            alarm: state::NO_SPACE,
        };
        let raw = prost::Message::encode_to_vec(&alarm).into();
        self.space_alarmed = self.propose_internal((entry::Kind::Alarm, 0, raw), Write::Alarm(alarm));
    }

    fn header(&self) -> encode::Header {
        self.state.header(self.consensus.term())
    }

    fn answer(&mut self, call: CallId, answer: Answer) {
        self.answers.push((call, answer));
    }

    /// Proposes the end of expired leases.
    fn expire(&mut self, now: Instant) {
        if !self.consensus.is_leader() || self.pending.len() >= MAX_PENDING {
            return;
        }
        loop {
            let ids = self.state.leases.expired(now);
            if ids.is_empty() {
                return;
            }
            let term = self.consensus.term();
            let request = ids.iter().flat_map(|id| id.to_le_bytes()).collect::<Vec<u8>>().into();
            let write = Write::LeaseExpire { ids: ids.clone(), term };
            let entry = (entry::Kind::LeaseExpire, term as i64, request);
            if !self.propose_internal(entry, write) {
                self.state.leases.retry(now, &ids);
                return;
            }
        }
    }

    /// Proposes a write of the store itself: a lease expiry, an alarm or an automatic compaction.
    fn propose_internal(&mut self, (kind, chosen, request): (entry::Kind, i64, Bytes), write: Write) -> bool {
        // IDs of requests count up from `id_base`; these count down from it, so the two never meet.
        self.next_internal += 1;
        let id = self.id_base.wrapping_sub(self.next_internal);
        let principal = Principal::Store;
        let entry = Entry { kind, id, auth_revision: principal.revision(), chosen, principal: String::new(), request };
        let proposed = self.consensus.propose(entry.encode());
        if proposed {
            self.pending.insert(id, Pending { call: None, principal, write, physical: false });
        }
        proposed
    }
}
