//! Checks permissions for each kind of request, before it is proposed and again when it is applied.
//!
//! Source: etcd server/etcdserver/apply/apply_auth.go and v3_server.go of 3.6.

use bytes::Bytes;

use super::{State, Write};
use crate::{
    core::{
        auth::{Access, Principal, Privilege},
        failure::Failure,
        span::Span,
    },
    pb::etcdserverpb::{self as pb, request_op::Request},
};

// === impl State ===

impl State {
    /// # Errors
    /// When the principal may not make this write now.
    pub(crate) fn permit(&self, principal: &Principal, write: &Write) -> Result<(), Failure> {
        if !self.auth.is_enabled() {
            return Ok(());
        }
        match write {
            Write::Put(put) => self.permit_put(principal, put),
            Write::DeleteRange(delete) => self.permit_delete(principal, delete),
            Write::Txn(txn) => self.permit_txn(principal, txn),
            Write::LeaseGrant { .. } => self.auth.permit_user(principal),
            Write::LeaseRevoke(id) => {
                self.auth.permit_user(principal)?;
                self.permit_lease(principal, *id, Access::Write)
            }
            Write::LeaseExpire { .. } | Write::LeaseNotes { .. } | Write::Hash => Ok(()),
            Write::Compact(_) | Write::Auth(_) => self.auth.permit_root(principal),
            Write::Member(_) => self.auth.permit_members(principal),
            Write::Alarm { request, .. } => self.permit_privilege(principal, alarm_privilege(request)),
        }
    }

    pub(crate) fn permit_privilege(&self, principal: &Principal, privilege: Privilege) -> Result<(), Failure> {
        match privilege {
            Privilege::None => Ok(()),
            Privilege::User => self.auth.permit_user(principal),
            Privilege::Members => self.auth.permit_members(principal),
            Privilege::Root => self.auth.permit_root(principal),
        }
    }

    pub(crate) fn permit_range(&self, principal: &Principal, range: &pb::RangeRequest) -> Result<(), Failure> {
        self.permit_span(principal, Access::Read, &range.key, &range.range_end)
    }

    /// Checks the compares and both branches, whichever is taken, because the outcome also reveals information.
    pub(crate) fn permit_txn(&self, principal: &Principal, txn: &pb::TxnRequest) -> Result<(), Failure> {
        if !self.auth.is_enabled() {
            return Ok(());
        }
        // Needed even if the transaction is empty, which etcd answers for anybody.
        self.auth.permit_user(principal)?;
        for compare in &txn.compare {
            self.permit_span(principal, Access::Read, &compare.key, &compare.range_end)?;
        }
        for op in txn.success.iter().chain(&txn.failure) {
            match &op.request {
                Some(Request::RequestRange(range)) => self.permit_range(principal, range)?,
                Some(Request::RequestPut(put)) => self.permit_put(principal, put)?,
                Some(Request::RequestDeleteRange(delete)) => self.permit_delete(principal, delete)?,
                Some(Request::RequestTxn(txn)) => self.permit_txn(principal, txn)?,
                None => {}
            }
        }
        Ok(())
    }

    /// Unless it is root, the principal needs access to all keys of the lease. A lease that does not exist has none.
    pub(crate) fn permit_lease(&self, principal: &Principal, id: i64, access: Access) -> Result<(), Failure> {
        if self.auth.permit_root(principal).is_ok() {
            return Ok(());
        }
        for key in self.leases.keys(id) {
            let span = Span::new(self.store.name(key), Bytes::new());
            self.auth.permit_keys(principal, access, &span)?;
        }
        Ok(())
    }

    /// Listing leases needs read access to the keys of every lease.
    pub(crate) fn permit_leases(&self, principal: &Principal) -> Result<(), Failure> {
        self.auth.permit_user(principal)?;
        self.leases.ids().into_iter().try_for_each(|id| self.permit_lease(principal, id, Access::Read))
    }

    fn permit_put(&self, principal: &Principal, put: &pb::PutRequest) -> Result<(), Failure> {
        self.permit_span(principal, Access::Write, &put.key, &Bytes::new())?;
        if put.lease != 0 {
            // Attaching a key needs write access to the lease's other keys, because it decides together with them how
            // long they live.
            self.permit_lease(principal, put.lease, Access::Write)?;
        }
        if put.prev_kv { self.permit_span(principal, Access::Read, &put.key, &Bytes::new()) } else { Ok(()) }
    }

    fn permit_delete(&self, principal: &Principal, delete: &pb::DeleteRangeRequest) -> Result<(), Failure> {
        self.permit_span(principal, Access::Write, &delete.key, &delete.range_end)?;
        if delete.prev_kv { self.permit_span(principal, Access::Read, &delete.key, &delete.range_end) } else { Ok(()) }
    }

    fn permit_span(&self, principal: &Principal, access: Access, key: &Bytes, end: &Bytes) -> Result<(), Failure> {
        if !self.auth.is_enabled() {
            return Ok(());
        }
        self.auth.permit_keys(principal, access, &Span::new(key.clone(), end.clone()))
    }
}

/// All users may list alarms; only root may raise and disarm them.
pub(crate) fn alarm_privilege(alarm: &pb::AlarmRequest) -> Privilege {
    if alarm.action == pb::alarm_request::AlarmAction::Get as i32 { Privilege::User } else { Privilege::Root }
}
