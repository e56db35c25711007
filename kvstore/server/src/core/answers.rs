//! Answers reads, after checking permissions at the time of the answer.

use std::time::Instant;

use bytes::Bytes;
use prost::Message;

use super::{
    CallId, Core, Failure, Job,
    auth::{Access, AuthRead, Caller, Principal, Privilege},
    entry::Kind,
    members::Member,
    message::Reply,
    request::{LeaseCall, Read},
    state::{RangeJob, Step, Write},
};
use crate::pb::etcdserverpb as pb;

// === impl Core ===

impl Core {
    /// Answers a read whose read index has been applied.
    pub(super) fn answer_read(&mut self, now: Instant, call: CallId, caller: Caller, read: Read) {
        let begun = match read {
            Read::Request(request) => self.begin(now, call, caller, *request),
            Read::Write(write) => self.propose_now(now, (call, &caller), write.0, write.1),
            Read::Members => self.list_members(call, &caller),
            Read::Lease(asked, reply) => self.tell_of_leases(call, &caller, asked, reply),
            Read::Range { range, is_piece } => self.range(call, &caller, range, is_piece),
            Read::Txn(txn, raw) => self.txn(now, call, &caller, txn, raw),
            Read::Auth(read) => self.auth_read(call, &caller, &read),
            Read::Barrier(privilege) => {
                self.check_privilege(&caller, privilege).and_then(|()| self.answer_with_header(call))
            }
        };
        if let Err(failure) = begun {
            self.answer(call, Err(failure));
        }
    }

    /// Answers with a header alone.
    pub(super) fn answer_with_header(&mut self, call: CallId) -> Result<(), Failure> {
        let header = Some(self.header().message());
        self.respond(call, &pb::MemberListResponse { header, members: Vec::new() })
    }

    pub(super) fn list_members(&mut self, call: CallId, caller: &Caller) -> Result<(), Failure> {
        self.check_privilege(caller, Privilege::User)?;
        let header = Some(pb::ResponseHeader { revision: 0, ..self.header().message() });
        self.respond(
            call,
            &pb::MemberListResponse { header, members: self.members().iter().map(Member::message).collect() },
        )
    }

    pub(super) fn status(&self) -> pb::StatusResponse {
        let no_leader = (self.leader() == 0).then(|| Failure::NoLeader.to_string());
        let no_room = if self.has_lost_files {
            Some("it has lost its files, and has the data only until it stops".to_owned())
        } else {
            // The only member has an alarm for it.
            (self.lacks_room && !self.state.members.is_alone()).then(|| "its disk is full".to_owned())
        };
        let errors = self.state.alarms.iter().map(|(kind, member)| {
            let name = pb::AlarmType::try_from(*kind).map_or("UNKNOWN", |alarm| alarm.as_str_name());
            // Same text as protobuf's text format, which omits a member ID of 0.
            let member = if *member == 0 { String::new() } else { format!("memberID:{member} ") };
            format!("{member}alarm:{name} ")
        });
        pb::StatusResponse {
            header: Some(self.header().message()),
            version: crate::version::ETCD_VERSION.to_owned(),
            db_size: self.state.size() as i64,
            leader: self.leader(),
            raft_index: self.consensus.committed(),
            raft_term: self.consensus.term(),
            raft_applied_index: self.state.applied,
            errors: no_leader.into_iter().chain(no_room).chain(errors).chain(self.warnings()).collect(),
            db_size_in_use: self.state.size_in_use() as i64,
            is_learner: self.state.members.get(self.state.member).is_some_and(|member| member.is_learner),
            storage_version: crate::version::ETCD_CLUSTER_VERSION.to_owned(),
            db_size_quota: self.limits.quota_bytes as i64,
            downgrade_info: Some(pb::DowngradeInfo::default()),
        }
    }

    /// Permissions are checked when the read is answered, not when it arrived.
    pub(super) fn range(
        &mut self,
        call: CallId,
        caller: &Caller,
        range: pb::RangeRequest,
        is_piece: bool,
    ) -> Result<(), Failure> {
        let principal = self.state.auth.identify(caller)?;
        self.state.permit_range(&principal, &range)?;
        match RangeJob::begin(&self.state.store, range, is_piece, self.header())? {
            Step::Done(answer) => self.answer(call, Ok(answer)),
            Step::Again(job) => self.enqueue_job(Some(call), Job::Range(job)),
        }
        Ok(())
    }

    pub(super) fn txn(
        &mut self,
        now: Instant,
        call: CallId,
        caller: &Caller,
        txn: pb::TxnRequest,
        raw: Bytes,
    ) -> Result<(), Failure> {
        let principal = self.state.auth.identify(caller)?;
        self.state.permit_txn(&principal, &txn)?;
        match self.state.read_txn(&txn, self.consensus.term()) {
            Some(job) => job.map(|job| self.finish_txn(call, job)),
            None => self.propose_now(now, (call, caller), (Kind::Txn, 0, raw), Write::Txn(txn)),
        }
    }

    pub(super) fn auth_read(&mut self, call: CallId, caller: &Caller, read: &AuthRead) -> Result<(), Failure> {
        // A client that authenticates has no valid token yet.
        let principal = match read {
            AuthRead::Credential(_) => Principal::Anonymous,
            _ => self.state.auth.identify(caller)?,
        };
        let answer = self.state.auth.read(&principal, read, self.header(), self.state.applied)?;
        self.answer(call, Ok(answer));
        Ok(())
    }

    /// Answers with what the leader has replied.
    fn tell_of_leases(&mut self, call: CallId, caller: &Caller, asked: LeaseCall, reply: Reply) -> Result<(), Failure> {
        let header = Some(self.header().message());
        match asked {
            LeaseCall::KeepAlive(id) => {
                self.respond(call, &pb::LeaseKeepAliveResponse { header, id, ttl: reply.granted_secs })
            }
            LeaseCall::TimeToLive(pb::LeaseTimeToLiveRequest { id, keys: wants_keys }) => {
                let mut keys: Vec<Bytes> = Vec::new();
                if wants_keys {
                    self.state.permit_lease(&self.state.auth.identify(caller)?, id, Access::Read)?;
                    keys.extend(self.state.leases.keys(id).map(|key| self.state.store.name(key)));
                    keys.sort_unstable();
                }
                let (ttl, granted_ttl) =
                    (if reply.granted_secs == 0 { -1 } else { reply.left_secs }, reply.granted_secs);
                self.respond(call, &pb::LeaseTimeToLiveResponse { header, id, ttl, granted_ttl, keys })
            }
            LeaseCall::List => {
                self.state.permit_leases(&self.state.auth.identify(caller)?)?;
                let leases = reply.leases.into_iter().map(|id| pb::LeaseStatus { id }).collect();
                self.respond(call, &pb::LeaseLeasesResponse { header, leases })
            }
        }
    }

    pub(super) fn respond(&mut self, call: CallId, message: &impl Message) -> Result<(), Failure> {
        self.answer(call, Ok(message.encode_to_vec().into()));
        Ok(())
    }
}
