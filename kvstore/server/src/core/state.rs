//! The replicated state: keys, leases, alarms, users and members. Entries are applied in order, and the same log produces the
//! same state on every member.

mod checks;
mod compare;
mod permissions;
mod range;
mod range_collector;
mod txn;

use std::{collections::BTreeSet, time::Instant};

use bytes::Bytes;
use prost::Message;

use super::{
    auth::{Auth, AuthWrite, Principal},
    encode::Header,
    entry::{Entry, Kind},
    failure::Failure,
    history::History,
    leases::{self, LeaseRow, Leases},
    members::{Action, Member, MemberChange, Members},
    span::Span,
    store::{Change, Store},
};
use crate::pb::etcdserverpb as pb;

pub(crate) use checks::{check_delete, check_put, check_range, check_txn, is_read_only, is_serializable, puts};
pub(crate) use range::{RangeJob, Step};
pub(crate) use txn::TxnJob;

pub(crate) const NO_SPACE: i32 = pb::AlarmType::Nospace as i32;
pub(crate) const CORRUPT: i32 = pb::AlarmType::Corrupt as i32;

/// The decoded request of a log entry.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Write {
    Put(pb::PutRequest),
    DeleteRange(pb::DeleteRangeRequest),
    Txn(pb::TxnRequest),
    Compact(pb::CompactionRequest),
    LeaseGrant {
        id: i64,
        ttl_secs: i64,
    },
    LeaseRevoke(i64),
    LeaseExpire {
        ids: Vec<i64>,
        term: u64,
    },
    /// IDs and remaining seconds, as the leader of `term` saw them at a log index.
    LeaseNotes {
        notes: Vec<(i64, i64)>,
        measured_at: u64,
        term: u64,
    },
    Alarm {
        request: pb::AlarmRequest,
        for_quota: bool,
    },
    Auth(AuthWrite),
    Member(Box<MemberChange>),
    Hash,
}

pub(crate) struct State {
    pub(crate) store: Store,
    pub(crate) leases: Leases,
    /// Raised alarms: type and member ID.
    pub(crate) alarms: BTreeSet<(i32, u64)>,
    /// The members whose NOSPACE alarm the store raised for its quota. It ends these itself when there is room again.
    pub(crate) over_quota: BTreeSet<u64>,
    pub(crate) auth: Auth,
    pub(crate) members: Members,
    pub(crate) applied: u64,
    pub(crate) applied_term: u64,
    pub(crate) history: History,
    pub(crate) cluster: u64,
    /// The clusters that this one has taken the place of, by a recovery. Their members must stop.
    pub(crate) former_clusters: Vec<u64>,
    pub(crate) member: u64,
}

// === impl Write ===

impl Write {
    /// # Errors
    /// When the request does not decode.
    pub(crate) fn decode(entry: &Entry) -> Result<Self, prost::DecodeError> {
        let bytes = entry.request.clone();
        if let Some(write) = AuthWrite::decode(entry.kind, bytes.clone())? {
            return Ok(Self::Auth(write));
        }
        Ok(match entry.kind {
            Kind::Put => Self::Put(pb::PutRequest::decode(bytes)?),
            Kind::DeleteRange => Self::DeleteRange(pb::DeleteRangeRequest::decode(bytes)?),
            Kind::Txn => Self::Txn(pb::TxnRequest::decode(bytes)?),
            Kind::Compact => Self::Compact(pb::CompactionRequest::decode(bytes)?),
            Kind::LeaseGrant => {
                let ttl_secs = pb::LeaseGrantRequest::decode(bytes)?.ttl;
                Self::LeaseGrant { id: entry.chosen, ttl_secs }
            }
            Kind::LeaseRevoke => Self::LeaseRevoke(pb::LeaseRevokeRequest::decode(bytes)?.id),
            Kind::LeaseExpire => {
                let numbers = entry.request.as_chunks().0.iter().map(|number| i64::from_le_bytes(*number));
                let (numbers, term): (Vec<i64>, _) = (numbers.collect(), entry.chosen.unsigned_abs());
                match numbers.split_first() {
                    Some((measured_at, pairs)) if entry.chosen < 0 => {
                        let notes = pairs.as_chunks().0.iter().map(|[id, left_secs]| (*id, *left_secs)).collect();
                        Self::LeaseNotes { notes, measured_at: *measured_at as u64, term }
                    }
                    _ => Self::LeaseExpire { ids: numbers, term },
                }
            }
            Kind::Member => Self::Member(Box::new(MemberChange::decode(bytes)?)),
            Kind::Hash => Self::Hash,
            // The other kinds were decoded above.
            _ => Self::Alarm { request: pb::AlarmRequest::decode(bytes)?, for_quota: entry.chosen == 1 },
        })
    }

    fn is_about_keys(&self) -> bool {
        use Write::{Compact, DeleteRange, LeaseGrant, LeaseRevoke, Put, Txn};
        matches!(self, Put(_) | DeleteRange(_) | Txn(_) | Compact(_) | LeaseGrant { .. } | LeaseRevoke(_))
    }
}

// === impl State ===

impl State {
    pub(crate) fn new(cluster: u64, member: u64) -> Self {
        Self {
            store: Store::new(),
            leases: Leases::default(),
            alarms: BTreeSet::new(),
            over_quota: BTreeSet::new(),
            auth: Auth::default(),
            members: Members::default(),
            applied: 0,
            applied_term: 0,
            history: History::default(),
            cluster,
            former_clusters: Vec::new(),
            member,
        }
    }

    pub(crate) fn header(&self, term: u64) -> Header {
        Header { cluster: self.cluster, member: self.member, revision: self.store.revision(), term }
    }

    /// Moves on to the next entry, whose request has this ID. Returns whether it is the first of its term.
    pub(crate) fn move_to(&mut self, index: u64, term: u64, request: Option<u64>) -> bool {
        self.applied = index;
        let begins_term = std::mem::replace(&mut self.applied_term, term) != term;
        if begins_term {
            self.history.begin_term(term, index);
        }
        if let Some(id) = request {
            self.history.note_request(id);
        }
        begins_term
    }

    /// Applies an entry and returns the response, if its principal is still permitted to make the change. `now` is only
    /// used as the start of a new lease's TTL.
    pub(crate) fn apply(
        &mut self,
        now: Instant,
        term: u64,
        principal: &Principal,
        write: &Write,
    ) -> Result<Bytes, Failure> {
        // With a CORRUPT alarm leases still expire, because clients rely on it. Users can be changed too: they are not
        // what was damaged. Replacing a member is the cure.
        if write.is_about_keys() {
            self.check_not_corrupt()?;
        }
        self.permit(principal, write)?;
        match write {
            Write::Put(put) => {
                self.check_space()?;
                let mut response = self.put_alone(put)?;
                response.header = Some(self.header(term).message());
                Ok(response.encode_to_vec().into())
            }
            Write::DeleteRange(delete) => {
                let mut sub = 0;
                let mut response = self.delete_in(delete, &mut sub);
                self.commit(sub);
                response.header = Some(self.header(term).message());
                Ok(response.encode_to_vec().into())
            }
            // Whoever wants the response calls `apply_txn`.
            Write::Txn(txn) => self.apply_txn(term, principal, txn).map(|_| Bytes::new()),
            Write::Compact(compact) => {
                self.store.compact(compact.revision)?;
                Ok(pb::CompactionResponse { header: Some(self.header(term).message()) }.encode_to_vec().into())
            }
            Write::LeaseGrant { id, ttl_secs } => self.grant(now, term, *id, *ttl_secs),
            Write::LeaseRevoke(id) => {
                self.revoke(*id)?;
                Ok(pb::LeaseRevokeResponse { header: Some(self.header(term).message()) }.encode_to_vec().into())
            }
            Write::LeaseExpire { ids, term: seen } => {
                // A leader of an earlier term does not know which leases were renewed since.
                if *seen == term {
                    for id in ids {
                        // The owner may have revoked it in the meantime.
                        let _ = self.revoke(*id);
                    }
                }
                Ok(Bytes::new())
            }
            Write::LeaseNotes { notes, measured_at, term: seen } => {
                if *seen == term {
                    notes.iter().for_each(|(id, left_secs)| self.leases.note(*id, *left_secs, *measured_at));
                }
                Ok(Bytes::new())
            }
            Write::Alarm { request, for_quota } => Ok(self.alarm(term, request, *for_quota).encode_to_vec().into()),
            Write::Member(change) => self.change_members(term, change),
            Write::Hash => Ok(Bytes::new()),
            Write::Auth(change) => {
                self.auth.change(change)?;
                // All responses of the Auth service's writes have this form.
                Ok(pb::AuthEnableResponse { header: Some(self.header(term).message()) }.encode_to_vec().into())
            }
        }
    }

    /// Accounted size of the whole state, in bytes.
    pub(crate) fn size(&self) -> u64 {
        self.store.size() + self.leases.size() + self.auth.size()
    }

    /// The same without what compaction will still free.
    pub(crate) fn size_in_use(&self) -> u64 {
        self.size().saturating_sub(self.store.unswept_bytes())
    }

    /// Refuses writes while a CORRUPT alarm is raised.
    pub(crate) fn check_not_corrupt(&self) -> Result<(), Failure> {
        let corrupt = self.alarms.iter().any(|(kind, _)| *kind == CORRUPT);
        if corrupt { Err(Failure::Corrupt) } else { Ok(()) }
    }

    fn check_space(&self) -> Result<(), Failure> {
        let full = self.alarms.iter().any(|(kind, _)| *kind == NO_SPACE);
        if full { Err(Failure::NoSpace) } else { Ok(()) }
    }

    /// Ends the transaction: its changes become a new revision, if there are any.
    fn commit(&mut self, changes: u32) {
        if changes > 0 {
            self.store.commit();
        }
    }

    fn put_alone(&mut self, put: &pb::PutRequest) -> Result<pb::PutResponse, Failure> {
        self.check_lease(put)?;
        self.check_ignored(put, self.store.revision())?;
        let mut sub = 0;
        let response = self.put_in(put, &mut sub);
        self.commit(sub);
        Ok(response)
    }

    fn check_lease(&self, put: &pb::PutRequest) -> Result<(), Failure> {
        if put.lease != 0 && !self.leases.has(put.lease) { Err(Failure::LeaseNotFound) } else { Ok(()) }
    }

    fn check_ignored(&self, put: &pb::PutRequest, revision: i64) -> Result<(), Failure> {
        let ignores = put.ignore_value || put.ignore_lease;
        if ignores && self.store.get(&put.key, revision).is_none() { Err(Failure::KeyNotFound) } else { Ok(()) }
    }

    /// A put within a transaction, already checked.
    fn put_in(&mut self, put: &pb::PutRequest, sub: &mut u32) -> pb::PutResponse {
        let seen = self.store.revision() + i64::from(*sub > 0);
        let wants_before = put.prev_kv || put.ignore_value || put.ignore_lease;
        let before = if wants_before { self.store.get(&put.key, seen).map(|kv| kv.message()) } else { None };
        let kept = before.as_ref().filter(|_| put.ignore_value);
        let value = kept.map_or(&put.value, |before| &before.value).clone();
        let lease = before.as_ref().filter(|_| put.ignore_lease).map_or(put.lease, |before| before.lease);
        let change = self.store.put(&put.key, &value, lease, *sub);
        self.leases.apply_change(&change);
        *sub += 1;
        pb::PutResponse { header: None, prev_kv: before.filter(|_| put.prev_kv) }
    }

    fn delete_in(&mut self, delete: &pb::DeleteRangeRequest, sub: &mut u32) -> pb::DeleteRangeResponse {
        let span = Span::new(delete.key.clone(), delete.range_end.clone());
        let seen = self.store.revision() + i64::from(*sub > 0);
        let mut prev_kvs = Vec::new();
        if delete.prev_kv {
            self.store.each(&span, seen, |kv| {
                prev_kvs.push(kv.message());
                std::ops::ControlFlow::Continue(())
            });
        }
        let changes: Vec<Change> = self.store.delete(&span, *sub);
        changes.iter().for_each(|change| self.leases.apply_change(change));
        *sub += changes.len() as u32;
        pb::DeleteRangeResponse { header: None, deleted: changes.len() as i64, prev_kvs }
    }

    fn grant(&mut self, now: Instant, term: u64, id: i64, ttl_secs: i64) -> Result<Bytes, Failure> {
        self.check_space()?;
        if ttl_secs > leases::MAX_TTL_SECS {
            return Err(Failure::LeaseTtlTooLarge);
        }
        if self.leases.has(id) {
            return Err(Failure::LeaseExists);
        }
        let ttl = ttl_secs.max(leases::MIN_TTL_SECS);
        self.leases.insert(now, LeaseRow { id, ttl_secs: ttl, noted_secs: 0, granted_at: self.applied });
        let header = Some(self.header(term).message());
        Ok(pb::LeaseGrantResponse { header, id, ttl, error: String::new() }.encode_to_vec().into())
    }

    /// Deletes all keys of the lease at one revision, in key order.
    fn revoke(&mut self, id: i64) -> Result<(), Failure> {
        let keys = self.leases.revoke(id).ok_or(Failure::LeaseNotFound)?;
        let mut names: Vec<Bytes> = keys.iter().map(|key| self.store.name(*key)).collect();
        names.sort_unstable();
        let mut sub = 0;
        for name in names {
            sub += self.store.delete(&Span::new(name, Bytes::new()), sub).len() as u32;
        }
        self.commit(sub);
        Ok(())
    }

    fn change_members(&mut self, term: u64, change: &MemberChange) -> Result<Bytes, Failure> {
        self.members = self.members.after(change)?;
        let header = Some(Header { revision: 0, ..self.header(term) }.message());
        let members = self.members.rows.iter().map(Member::message).collect();
        if change.action() == Action::Remove {
            // Nobody else could end them by that member's name.
            self.alarms.retain(|(_, member)| *member != change.member.id);
            self.over_quota.remove(&change.member.id);
        }
        Ok(match change.action() {
            Action::Add => {
                pb::MemberAddResponse { header, member: Some(change.member.message()), members }.encode_to_vec()
            }
            // The other responses have this form.
            _ => pb::MemberListResponse { header, members }.encode_to_vec(),
        }
        .into())
    }

    fn alarm(&mut self, term: u64, request: &pb::AlarmRequest, for_quota: bool) -> pb::AlarmResponse {
        let row = (request.alarm, request.member_id);
        if request.alarm == NO_SPACE && request.action() != pb::alarm_request::AlarmAction::Get {
            let is_new = request.action() == pb::alarm_request::AlarmAction::Activate && !self.alarms.contains(&row);
            match (for_quota, is_new) {
                (true, true) => drop(self.over_quota.insert(request.member_id)),
                // A client has taken the alarm over since the store decided to end it.
                (true, false) if !self.over_quota.contains(&request.member_id) => return pb::AlarmResponse::default(),
                (true, false) if request.action() == pb::alarm_request::AlarmAction::Activate => {}
                _ => drop(self.over_quota.remove(&request.member_id)),
            }
        }
        let mut shown = Vec::new();
        match request.action() {
            pb::alarm_request::AlarmAction::Get => {
                let wanted = |kind: i32| request.alarm == 0 || request.alarm == kind;
                shown = self.alarms.iter().copied().filter(|(kind, _)| wanted(*kind)).collect();
            }
            pb::alarm_request::AlarmAction::Activate => {
                if request.alarm != 0 {
                    self.alarms.insert(row);
                    shown.push(row);
                }
            }
            pb::alarm_request::AlarmAction::Deactivate => {
                if self.alarms.remove(&row) {
                    shown.push(row);
                }
            }
        }
        let alarms = shown.into_iter().map(|(alarm, member_id)| pb::AlarmMember { member_id, alarm }).collect();
        pb::AlarmResponse { header: Some(self.header(term).message()), alarms }
    }
}
