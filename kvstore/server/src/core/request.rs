//! Requests to the core, and how each is started.

use std::time::Instant;

use bytes::Bytes;

use super::{
    CallId, Core, Failure, Job, MAX_PENDING, Pending,
    auth::{Access, AuthRead, AuthWrite, Caller, Privilege},
    entry::{Entry, Kind},
    hash::HashJob,
    state::{self, Write},
};
use crate::pb::etcdserverpb as pb;

/// A request with one response. Writes also carry the encoded request, for the log.
#[derive(Debug)]
pub(crate) enum Request {
    Range(pb::RangeRequest),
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
    LeaseKeepAlive(i64),
    LeaseTimeToLive(pb::LeaseTimeToLiveRequest),
    LeaseLeases,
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
}

/// A read that waits for a read index.
#[derive(Debug)]
pub(crate) enum Read {
    Range(pb::RangeRequest),
    Txn(pb::TxnRequest, Bytes),
    Auth(AuthRead),
    Barrier(Privilege),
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
        if let Err(failure) = self.begin(now, call, caller, request) {
            self.answer(call, Err(failure));
        }
    }

    fn begin(&mut self, now: Instant, call: CallId, caller: Caller, request: Request) -> Result<(), Failure> {
        match request {
            Request::Range(range) => {
                state::check_range(&range)?;
                if range.serializable {
                    self.range(call, &caller, range)
                } else {
                    self.read(call, caller, Read::Range(range))
                }
            }
            Request::Put(put, raw) => {
                state::check_put(&put)?;
                self.check_size(&raw)?;
                self.check_quota(raw.len())?;
                self.propose((call, &caller), (Kind::Put, 0, raw), Write::Put(put))
            }
            Request::DeleteRange(delete, raw) => {
                state::check_delete(&delete)?;
                self.check_size(&raw)?;
                self.state.check_not_corrupt()?;
                self.propose((call, &caller), (Kind::DeleteRange, 0, raw), Write::DeleteRange(delete))
            }
            Request::Txn(txn, raw) => {
                state::check_txn(&txn, self.limits.max_txn_ops)?;
                if state::is_read_only(&txn) {
                    if state::is_serializable(&txn) {
                        return self.txn(call, &caller, txn, raw);
                    }
                } else {
                    // A transaction that could write is checked as a write, whichever branch it takes.
                    self.check_size(&raw)?;
                    self.state.check_not_corrupt()?;
                    if state::puts(&txn) {
                        self.check_quota(raw.len())?;
                    }
                }
                // A transaction that would write nothing now is handled as a read. It is proposed only if it would
                // write when its read index is reached.
                if self.state.would_only_read(&txn) {
                    self.read(call, caller, Read::Txn(txn, raw))
                } else {
                    self.propose_txn(call, &caller, txn, raw)
                }
            }
            Request::Compact(compact, raw) => {
                let principal = self.state.auth.identify(&caller)?;
                self.state.auth.permit_root(&principal)?;
                self.check_size(&raw)?;
                self.propose((call, &caller), (Kind::Compact, 0, raw), Write::Compact(compact))
            }
            Request::LeaseGrant { id, ttl_secs, raw } => {
                self.check_quota(raw.len())?;
                self.propose((call, &caller), (Kind::LeaseGrant, id, raw), Write::LeaseGrant { id, ttl_secs })
            }
            Request::LeaseRevoke(id, raw) => {
                self.state.check_not_corrupt()?;
                self.propose((call, &caller), (Kind::LeaseRevoke, 0, raw), Write::LeaseRevoke(id))
            }
            Request::LeaseKeepAlive(id) => {
                self.check_leader()?;
                let principal = self.state.auth.identify(&caller)?;
                self.state.auth.permit_user(&principal)?;
                self.state.permit_lease(&principal, id, Access::Write)?;
                let header = Some(self.header().message());
                let ttl = self.state.leases.keep_alive(now, id).unwrap_or(0);
                self.respond(call, &pb::LeaseKeepAliveResponse { header, id, ttl })
            }
            Request::LeaseTimeToLive(asked) => {
                self.check_leader()?;
                let principal = self.state.auth.identify(&caller)?;
                self.state.auth.permit_user(&principal)?;
                if asked.keys {
                    self.state.permit_lease(&principal, asked.id, Access::Read)?;
                }
                let response = self.time_to_live(now, &asked);
                self.respond(call, &response)
            }
            Request::LeaseLeases => {
                self.check_leader()?;
                self.state.permit_leases(&self.state.auth.identify(&caller)?)?;
                let leases = self.state.leases.ids().into_iter().map(|id| pb::LeaseStatus { id }).collect();
                self.respond(call, &pb::LeaseLeasesResponse { header: Some(self.header().message()), leases })
            }
            Request::Alarm(alarm, raw) => self.propose((call, &caller), (Kind::Alarm, 0, raw), Write::Alarm(alarm)),
            Request::HashKv { revision } => {
                self.check_privilege(&caller, Privilege::Root)?;
                let reads_at = self.state.store.reads_at(revision, self.state.store.revision())?;
                // etcd accepts a negative revision as one before any write.
                let revision = if revision < 0 { revision } else { reads_at };
                let job = HashJob::new(&self.state, revision);
                self.enqueue_job(call, Job::Hash(job));
                Ok(())
            }
            Request::Auth(change, raw) => {
                self.check_size(&raw)?;
                self.propose((call, &caller), (change.kind(), 0, raw), Write::Auth(change))
            }
            Request::AuthRead(read) => self.read(call, caller, Read::Auth(read)),
            Request::Barrier(privilege) => self.read(call, caller, Read::Barrier(privilege)),
            Request::Header(privilege) => {
                self.check_privilege(&caller, privilege)?;
                self.answer_with_header(call)
            }
            Request::Status => {
                self.check_privilege(&caller, Privilege::User)?;
                let status = self.status();
                self.respond(call, &status)
            }
        }
    }

    pub(super) fn propose_txn(
        &mut self,
        call: CallId,
        caller: &Caller,
        txn: pb::TxnRequest,
        raw: Bytes,
    ) -> Result<(), Failure> {
        self.propose((call, caller), (Kind::Txn, 0, raw), Write::Txn(txn))
    }

    pub(super) fn check_privilege(&self, caller: &Caller, privilege: Privilege) -> Result<(), Failure> {
        if privilege == Privilege::None {
            return Ok(());
        }
        self.state.permit_privilege(&self.state.auth.identify(caller)?, privilege)
    }

    fn read(&mut self, call: CallId, caller: Caller, read: Read) -> Result<(), Failure> {
        // A barrier checks that the store's thread and its disk still work, so it always goes through them.
        if !matches!(read, Read::Barrier(_))
            && self.consensus.read_now().is_some_and(|index| index <= self.state.applied)
        {
            self.answer_read(call, &caller, read);
            return Ok(());
        }
        self.new_reads.push((call, caller, read));
        self.consensus.want_read();
        Ok(())
    }

    /// Proposes a write. Permissions are checked here, and again when the entry is applied.
    fn propose(
        &mut self,
        (call, caller): (CallId, &Caller),
        (kind, chosen, request): (Kind, i64, Bytes),
        write: Write,
    ) -> Result<(), Failure> {
        if self.pending.len() >= MAX_PENDING {
            return Err(Failure::TooManyRequests);
        }
        let principal = self.state.auth.identify(caller)?;
        self.state.permit(&principal, &write)?;
        let id = self.id_base.wrapping_add(call.0);
        let (auth_revision, name) = (principal.revision(), principal.name().to_owned());
        let entry = Entry { kind, id, auth_revision, chosen, principal: name, request };
        if !self.consensus.propose(entry.encode()) {
            return Err(Failure::NoLeader);
        }
        let physical = matches!(&write, Write::Compact(compact) if compact.physical);
        self.pending.insert(id, Pending { call: Some(call), principal, write, physical });
        Ok(())
    }

    fn check_leader(&self) -> Result<(), Failure> {
        if self.consensus.is_leader() { Ok(()) } else { Err(Failure::NoLeader) }
    }

    fn check_size(&self, raw: &Bytes) -> Result<(), Failure> {
        if raw.len() > self.limits.max_request_bytes { Err(Failure::TooLarge) } else { Ok(()) }
    }

    /// Checks that this many more bytes fit into the quota. The first refusal raises the NOSPACE alarm.
    fn check_quota(&mut self, bytes: usize) -> Result<(), Failure> {
        self.state.check_not_corrupt()?;
        if self.is_full() {
            return Err(Failure::NoSpace);
        }
        if self.state.size() + bytes as u64 <= self.limits.quota_bytes {
            return Ok(());
        }
        self.raise_no_space();
        Err(Failure::NoSpace)
    }
}
