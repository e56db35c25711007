//! Requests to the core, and how each is started.

use std::time::Instant;

use bytes::Bytes;
use prost::Message;

use super::{
    CallId, Core, Failure, Job, Statement,
    auth::{Access, AuthRead, AuthWrite, Caller, Principal, Privilege, Proof},
    entry::Kind,
    hash::HashJob,
    members::MemberChange,
    message::Reply,
    proposals::MAX_PENDING,
    reads::Reader,
    state::{self, Write},
    watch,
};
use crate::pb::etcdserverpb as pb;

/// A request with one response. Writes also carry the encoded request, for the log.
#[derive(Debug)]
pub(crate) enum Request {
    Range(pb::RangeRequest),
    /// A range that ends early once its answer is large.
    RangePiece(pb::RangeRequest),
    Put(pb::PutRequest, Bytes),
    DeleteRange(pb::DeleteRangeRequest, Bytes),
    Txn(pb::TxnRequest, Bytes),
    Compact(pb::CompactionRequest, Bytes),
    /// The ID was already chosen if the client asked for any.
    LeaseGrant {
        id: i64,
        ttl_secs: i64,
        raw: Bytes,
    },
    LeaseRevoke(i64, Bytes),
    Lease(LeaseCall),
    Alarm(pb::AlarmRequest, Bytes),
    HashKv {
        revision: i64,
    },
    /// A change of users or roles, with passwords already hashed.
    Auth(AuthWrite, Bytes),
    AuthRead(AuthRead),
    /// Waits until everything acknowledged so far is applied, then returns a header.
    Barrier(Privilege),
    /// Returns a header at once.
    Header(Privilege),
    Status,
    Members {
        linearizable: bool,
    },
    ChangeMembers(Box<MemberChange>),
    MoveLeader(u64),
    /// Hears another member's statement, if there is one, and returns this one's.
    Exchange(Box<Statement>),
    /// Returns once this member can decide whether the caller may watch these keys.
    BeforeWatch(Box<pb::WatchCreateRequest>),
}

/// A request that the leader must answer.
#[derive(Debug, Clone, Copy)]
pub(crate) enum LeaseCall {
    KeepAlive(i64),
    TimeToLive(pb::LeaseTimeToLiveRequest),
    List,
}

/// A read that waits for a read index.
#[derive(Debug)]
pub(crate) enum Read {
    Range {
        range: pb::RangeRequest,
        is_piece: bool,
    },
    Txn(pb::TxnRequest, Bytes),
    Auth(AuthRead),
    Barrier(Privilege),
    Members,
    Lease(LeaseCall, Reply),
    /// A request whose user this member did not know.
    Request(Box<Request>),
    /// A write that this member would have refused for its permissions.
    Write(Box<((Kind, i64, Bytes), Write)>),
}

/// An event on a watch stream.
#[derive(Debug)]
pub(crate) enum StreamRequest {
    Open,
    Create(pb::WatchCreateRequest, Caller),
    Cancel(i64),
    Progress,
    /// The client reads too slowly: its queue is full.
    Full,
    /// The client has caught up: its queue has room again.
    Ready,
    Close,
}

// === impl Core ===

impl Core {
    pub(crate) fn handle_request(&mut self, now: Instant, call: CallId, caller: Caller, request: Request) {
        if self.may_lack_user(&caller) && !self.is_open_to(&caller, &request) {
            return self.read(now, Reader::Client(call, caller, Read::Request(Box::new(request))));
        }
        if let Err(failure) = self.begin(now, call, caller, request) {
            self.answer(call, Err(failure));
        }
    }

    pub(super) fn begin(
        &mut self,
        now: Instant,
        call: CallId,
        caller: Caller,
        request: Request,
    ) -> Result<(), Failure> {
        let is_piece = matches!(request, Request::RangePiece(_));
        let is_local = match &request {
            Request::Range(range) | Request::RangePiece(range) => range.serializable,
            Request::Txn(txn, _) => state::is_read_only(txn) && state::is_serializable(txn),
            other => matches!(other, Request::Status),
        };
        // Before its first snapshot, a new member would show an empty store.
        if is_local && self.state.members.is_joining {
            return Err(Failure::NoLeader);
        }
        match request {
            Request::Range(range) | Request::RangePiece(range) => {
                state::check_range(&range)?;
                if range.serializable {
                    self.range(call, &caller, range, is_piece)
                } else {
                    self.read_for(now, call, caller, Read::Range { range, is_piece })
                }
            }
            Request::Put(put, raw) => {
                state::check_put(&put)?;
                self.check_size(&raw)?;
                self.check_quota(now, raw.len())?;
                self.propose(now, (call, &caller), (Kind::Put, 0, raw), Write::Put(put))
            }
            Request::DeleteRange(delete, raw) => {
                state::check_delete(&delete)?;
                self.check_size(&raw)?;
                self.state.check_not_corrupt()?;
                self.propose(now, (call, &caller), (Kind::DeleteRange, 0, raw), Write::DeleteRange(delete))
            }
            Request::Txn(txn, raw) => {
                state::check_txn(&txn, self.limits.max_txn_ops)?;
                if state::is_read_only(&txn) {
                    if state::is_serializable(&txn) {
                        return self.txn(now, call, &caller, txn, raw);
                    }
                } else {
                    // A transaction that could write is checked as a write, whichever branch it takes.
                    self.check_size(&raw)?;
                    self.state.check_not_corrupt()?;
                    if state::puts(&txn) {
                        self.check_quota(now, raw.len())?;
                    }
                }
                // A transaction that would write nothing now is handled as a read. It is proposed only if it would
                // write when its read index is reached.
                if self.state.would_only_read(&txn) {
                    self.read_for(now, call, caller, Read::Txn(txn, raw))
                } else {
                    self.propose(now, (call, &caller), (Kind::Txn, 0, raw), Write::Txn(txn))
                }
            }
            Request::Compact(compact, raw) => {
                let principal = self.state.auth.identify(&caller)?;
                self.state.auth.permit_root(&principal)?;
                self.check_size(&raw)?;
                self.propose(now, (call, &caller), (Kind::Compact, 0, raw), Write::Compact(compact))
            }
            Request::LeaseGrant { id, ttl_secs, raw } => {
                self.check_quota(now, raw.len())?;
                self.propose(now, (call, &caller), (Kind::LeaseGrant, id, raw), Write::LeaseGrant { id, ttl_secs })
            }
            Request::LeaseRevoke(id, raw) => {
                self.state.check_not_corrupt()?;
                self.propose(now, (call, &caller), (Kind::LeaseRevoke, 0, raw), Write::LeaseRevoke(id))
            }
            Request::Lease(asked) => {
                let principal = self.state.auth.identify(&caller)?;
                self.state.auth.permit_user(&principal)?;
                if let LeaseCall::KeepAlive(id) = asked {
                    self.state.permit_lease(&principal, id, Access::Write)?;
                }
                self.ask_about_leases(now, call, caller, asked);
                Ok(())
            }
            Request::Alarm(request, raw) => {
                self.propose(now, (call, &caller), (Kind::Alarm, 0, raw), Write::Alarm { request, for_quota: false })
            }
            Request::HashKv { revision } => {
                self.check_privilege(&caller, Privilege::Root)?;
                let reads_at = self.state.store.reads_at(revision, self.state.store.revision())?;
                // etcd accepts a negative revision as one before any write.
                let revision = if revision < 0 { revision } else { reads_at };
                let job = HashJob::new(&self.state, revision);
                self.enqueue_job(Some(call), Job::Hash(job));
                Ok(())
            }
            Request::Auth(change, raw) => {
                self.check_size(&raw)?;
                self.propose(now, (call, &caller), (change.kind(), 0, raw), Write::Auth(change))
            }
            Request::AuthRead(read) => self.read_for(now, call, caller, Read::Auth(read)),
            Request::Barrier(privilege) => self.read_for(now, call, caller, Read::Barrier(privilege)),
            Request::Header(privilege) => {
                self.check_privilege(&caller, privilege)?;
                self.answer_with_header(call)
            }
            Request::Status => {
                if !self.is_open_to(&caller, &Request::Status) {
                    self.check_privilege(&caller, Privilege::User)?;
                }
                let status = self.status();
                self.respond(call, &status)
            }
            Request::Members { linearizable: true } => self.read_for(now, call, caller, Read::Members),
            Request::Members { linearizable: false } => self.list_members(call, &caller),
            Request::ChangeMembers(change) => {
                self.check_privilege(&caller, Privilege::Members)?;
                let change = self.prepare_change(*change)?;
                let entry = (Kind::Member, 0, change.encode_to_vec().into());
                self.propose(now, (call, &caller), entry, Write::Member(Box::new(change)))
            }
            Request::MoveLeader(to) => {
                self.check_privilege(&caller, Privilege::Root)?;
                self.move_leader(now, call, to)
            }
            Request::Exchange(statement) => {
                self.check_privilege(&caller, Privilege::Root)?;
                if let Some(witness) = &statement.witness {
                    self.hear(witness);
                }
                let own = self.statement(now);
                self.respond(call, &own)
            }
            Request::BeforeWatch(create) => {
                if self.may_lag(&caller) && self.state.auth.permit_watch(&caller, &watch::span(&create)).is_err() {
                    return self.read_for(now, call, caller, Read::Barrier(Privilege::None));
                }
                self.answer(call, Ok(Bytes::new()));
                Ok(())
            }
        }
    }

    pub(super) fn check_privilege(&self, caller: &Caller, privilege: Privilege) -> Result<(), Failure> {
        if privilege == Privilege::None {
            return Ok(());
        }
        self.state.permit_privilege(&self.state.auth.identify(caller)?, privilege)
    }

    fn read_for(&mut self, now: Instant, call: CallId, caller: Caller, read: Read) -> Result<(), Failure> {
        self.read(now, Reader::Client(call, caller, read));
        Ok(())
    }

    /// Whether the others may know of permissions for this caller that this member has not applied yet.
    fn may_lag(&self, caller: &Caller) -> bool {
        !self.state.members.is_alone() && matches!(caller, Caller::User { .. })
    }

    /// Without a leader nobody can become a user, and whoever is to recover the store must compare its members. The status says
    /// no more than the metrics, which such a certificate can read.
    fn is_open_to(&self, caller: &Caller, request: &Request) -> bool {
        let has_certificate = matches!(caller, Caller::User { proof: Proof::Certificate, .. });
        matches!(request, Request::Status) && has_certificate && self.leader() == 0
    }

    fn may_lack_user(&self, caller: &Caller) -> bool {
        let revision = self.state.auth.revision();
        let is_newer =
            matches!(caller, Caller::User { proof: Proof::Signed { revision: signed }, .. } if *signed > revision);
        self.may_lag(caller) && (is_newer || self.check_privilege(caller, Privilege::User).is_err())
    }

    /// Proposes a write. If this member would refuse it, it catches up first.
    fn propose(
        &mut self,
        now: Instant,
        (call, caller): (CallId, &Caller),
        entry: (Kind, i64, Bytes),
        write: Write,
    ) -> Result<(), Failure> {
        let is_refused = || self.state.auth.identify(caller).and_then(|who| self.state.permit(&who, &write)).is_err();
        if self.may_lag(caller) && is_refused() {
            return self.read_for(now, call, caller.clone(), Read::Write(Box::new((entry, write))));
        }
        self.propose_now(now, (call, caller), entry, write)
    }

    /// Permissions are checked here, and again when the entry is applied.
    pub(super) fn propose_now(
        &mut self,
        now: Instant,
        (call, caller): (CallId, &Caller),
        entry: (Kind, i64, Bytes),
        write: Write,
    ) -> Result<(), Failure> {
        if self.proposals.count() >= MAX_PENDING {
            return Err(Failure::TooManyRequests);
        }
        let principal = self.state.auth.identify(caller)?;
        self.state.permit(&principal, &write)?;
        // Members of 0.3.0 and before apply a change of members only for root, and all members must come to the same result.
        let is_delegated = matches!(write, Write::Member(_)) && self.state.auth.permit_root(&principal).is_err();
        let principal = if is_delegated { Principal::Store } else { principal };
        self.submit(now, (Some(call), principal), entry, write);
        Ok(())
    }

    fn check_size(&self, raw: &Bytes) -> Result<(), Failure> {
        if raw.len() > self.limits.max_request_bytes { Err(Failure::TooLarge) } else { Ok(()) }
    }

    /// Checks that this many more bytes fit into the quota. The first refusal raises the NOSPACE alarm.
    fn check_quota(&mut self, now: Instant, bytes: usize) -> Result<(), Failure> {
        self.state.check_not_corrupt()?;
        if self.is_full() {
            return Err(Failure::NoSpace);
        }
        if self.state.size() + bytes as u64 <= self.limits.quota_bytes {
            return Ok(());
        }
        self.raise_quota_alarm(now);
        Err(Failure::NoSpace)
    }
}
