//! Answers reads, after checking permissions at the time of the answer.

use std::time::Instant;

use bytes::Bytes;
use prost::Message;

use super::{
    CallId, Core, Failure, Job, QueuedJob,
    auth::{AuthRead, Caller, Principal},
    request::Read,
    state::{RangeJob, Step},
};
use crate::pb::etcdserverpb as pb;

// === impl Core ===

impl Core {
    /// Answers a read whose read index has been applied.
    pub(super) fn answer_read(&mut self, call: CallId, caller: &Caller, read: Read) {
        let begun = match read {
            Read::Range(range) => self.range(call, caller, range),
            Read::Txn(txn, raw) => self.txn(call, caller, txn, raw),
            Read::Auth(read) => self.auth_read(call, caller, &read),
            Read::Barrier(privilege) => {
                self.check_privilege(caller, privilege).and_then(|()| self.answer_with_header(call))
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

    pub(super) fn status(&self) -> pb::StatusResponse {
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
            leader: self.consensus.leader(),
            raft_index: self.consensus.committed(),
            raft_term: self.consensus.term(),
            raft_applied_index: self.state.applied,
            errors: errors.collect(),
            db_size_in_use: self.state.size_in_use() as i64,
            is_learner: false,
            storage_version: crate::version::ETCD_CLUSTER_VERSION.to_owned(),
            db_size_quota: self.limits.quota_bytes as i64,
            downgrade_info: Some(pb::DowngradeInfo::default()),
        }
    }

    /// Permissions are checked when the read is answered, not when it arrived.
    pub(super) fn range(&mut self, call: CallId, caller: &Caller, range: pb::RangeRequest) -> Result<(), Failure> {
        let principal = self.state.auth.identify(caller)?;
        self.state.permit_range(&principal, &range)?;
        match RangeJob::begin(&self.state.store, range, self.header())? {
            Step::Done(answer) => self.answer(call, Ok(answer)),
            Step::Again(job) => self.enqueue_job(call, Job::Range(job)),
        }
        Ok(())
    }

    pub(super) fn txn(
        &mut self,
        call: CallId,
        caller: &Caller,
        txn: pb::TxnRequest,
        raw: Bytes,
    ) -> Result<(), Failure> {
        let principal = self.state.auth.identify(caller)?;
        self.state.permit_txn(&principal, &txn)?;
        match self.state.read_txn(&txn, self.consensus.term()) {
            Some(response) => self.respond(call, &response?),
            None => self.propose_txn(call, caller, txn, raw),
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

    pub(super) fn enqueue_job(&mut self, call: CallId, job: Job) {
        let permitted_at = self.state.auth.is_enabled().then(|| self.state.auth.revision());
        self.jobs.push_back(QueuedJob { call, permitted_at, job });
    }

    pub(super) fn time_to_live(&self, now: Instant, asked: &pb::LeaseTimeToLiveRequest) -> pb::LeaseTimeToLiveResponse {
        let header = Some(self.header().message());
        let Some(lease) = self.state.leases.status(now, asked.id) else {
            return pb::LeaseTimeToLiveResponse { header, id: asked.id, ttl: -1, ..Default::default() };
        };
        let mut keys: Vec<Bytes> = Vec::new();
        if asked.keys {
            keys.extend(self.state.leases.keys(asked.id).map(|key| Bytes::copy_from_slice(self.state.store.name(key))));
            keys.sort_unstable();
        }
        let (ttl, granted_ttl) = (lease.left_secs, lease.granted_secs);
        pb::LeaseTimeToLiveResponse { header, id: asked.id, ttl, granted_ttl, keys }
    }

    pub(super) fn respond(&mut self, call: CallId, message: &impl Message) -> Result<(), Failure> {
        self.answer(call, Ok(message.encode_to_vec().into()));
        Ok(())
    }
}
