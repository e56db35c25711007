//! Judges what clients saw. It knows etcd's messages and nothing of the server.
//!
//! Watches give the order of all changes. Each answer must fit that order, and the order must fit the clock.

use std::collections::BTreeMap;

use prost::Message;

use super::{
    clients::Task,
    world::{Time, Verdict},
};
use crate::{
    core::{Answer, Failure},
    pb::etcdserverpb as pb,
};

/// The longest that a call may take on a member that runs.
const PATIENCE: Time = 7_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Op {
    Put {
        key: u32,
        lease: i64,
        user: Option<u32>,
    },
    /// Puts if the key was last changed at this revision.
    Swap {
        key: u32,
        expected: i64,
    },
    Get {
        key: u32,
        user: Option<u32>,
    },
    Grant {
        lease: i64,
        ttl_secs: i64,
    },
    Renew(i64),
    Compact(i64),
    MoveLeader(u64),
    Disarm(u64),
    Task(Task),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Waiting,
    /// It may or may not have taken effect.
    Unknown,
    Refused(Failure),
    /// `detail` is the key's last revision for a read, 1 for a swap that was made, and the TTL for a lease.
    Done {
        revision: i64,
        detail: i64,
    },
}

#[derive(Debug)]
pub(super) struct Call {
    pub(super) op: Op,
    member: u64,
    began: Time,
    ended: Time,
    outcome: Outcome,
}

/// The one change of a revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Change {
    key: u32,
    /// The number of the call; `None` for a delete.
    value: Option<usize>,
}

#[derive(Default)]
pub(super) struct History {
    pub(super) calls: Vec<Call>,
    /// From revision 2 on, with the time at which it was first seen.
    changes: Vec<(Change, Time)>,
}

impl Call {
    pub(super) fn new(op: Op, member: u64, began: Time) -> Self {
        Self { op, member, began, ended: Time::MAX, outcome: Outcome::Waiting }
    }

    fn revision(&self) -> Option<i64> {
        let is_ordered = matches!(self.op, Op::Put { .. } | Op::Swap { .. } | Op::Get { .. });
        if let (Outcome::Done { revision, .. }, true) = (self.outcome, is_ordered) { Some(revision) } else { None }
    }

    fn is_done(&self) -> bool {
        matches!(self.outcome, Outcome::Done { .. })
    }
}

impl History {
    pub(super) fn last(&self) -> i64 {
        self.changes.len() as i64 + 1
    }

    /// The revision of the key's last put up to `revision`; 0 if it does not exist then.
    pub(super) fn modified(&self, key: u32, revision: i64) -> i64 {
        let changes = &self.changes[..(revision as usize - 1).min(self.changes.len())];
        let last = changes.iter().rposition(|(change, _)| change.key == key);
        last.filter(|at| changes[*at].0.value.is_some()).map_or(0, |at| at as i64 + 2)
    }

    /// Whether every call is answered, and every lease has taken its key along.
    pub(super) fn is_quiet(&self) -> bool {
        let is_over = |(change, _): &(Change, Time)| change.key < 100 || self.modified(change.key, self.last()) == 0;
        self.calls.iter().all(|call| call.outcome != Outcome::Waiting) && self.changes.iter().all(is_over)
    }

    /// Returns whether the call has succeeded.
    pub(super) fn answer(&mut self, number: usize, now: Time, answer: Option<Answer>) -> bool {
        let call = &mut self.calls[number];
        let done = |header: Option<pb::ResponseHeader>, detail| Outcome::Done {
            revision: header.map_or(0, |it| it.revision),
            detail,
        };
        call.ended = now;
        call.outcome = match (answer, call.op) {
            (None | Some(Err(Failure::Timeout)), _) => Outcome::Unknown,
            (Some(Err(failure)), _) => Outcome::Refused(failure),
            (Some(Ok(bytes)), Op::Get { .. }) => {
                let answer = pb::RangeResponse::decode(bytes).unwrap();
                done(answer.header, answer.kvs.first().map_or(0, |kv| kv.mod_revision))
            }
            (Some(Ok(bytes)), Op::Swap { .. }) => {
                let answer = pb::TxnResponse::decode(bytes).unwrap();
                done(answer.header, answer.succeeded.into())
            }
            (Some(Ok(bytes)), Op::Grant { .. } | Op::Renew(_)) => {
                done(None, pb::LeaseKeepAliveResponse::decode(bytes).unwrap().ttl)
            }
            (Some(Ok(bytes)), Op::Put { .. }) => done(pb::PutResponse::decode(bytes).unwrap().header, 0),
            (Some(Ok(_)), _) => done(None, 0),
        };
        call.is_done()
    }

    /// Takes a message of a watch on all keys, which has shown everything up to `shown`.
    pub(super) fn see(&mut self, now: Time, shown: &mut i64, message: &pb::WatchResponse) -> Verdict {
        if message.canceled {
            if message.compact_revision <= *shown {
                return Err(format!("watch-goes-on: after revision {shown}: {message:?}"));
            }
            *shown = message.compact_revision - 1;
        }
        for (kind, kv) in message.events.iter().map(|event| (event.r#type, event.kv.as_ref().unwrap())) {
            let number = |bytes: &[u8]| String::from_utf8_lossy(bytes).parse::<u32>().unwrap();
            let change = Change { key: number(&kv.key), value: (kind == 0).then(|| number(&kv.value) as usize) };
            if kv.mod_revision != *shown + 1 {
                return Err(format!("watch-has-no-gap-or-repeat: revision {} follows {shown}", kv.mod_revision));
            }
            *shown += 1;
            match self.changes.get(*shown as usize - 2) {
                None => self.changes.push((change, now)),
                Some((first, _)) if *first == change => {}
                Some((first, _)) => return Err(format!("one-history: revision {shown} is {first:?} and {change:?}")),
            }
        }
        Ok(())
    }

    pub(super) fn check(&self) -> Verdict {
        let mut written = BTreeMap::new();
        for ((change, seen), revision) in self.changes.iter().zip(2..) {
            match change.value {
                Some(number) if written.insert(number, revision).is_some() => {
                    return Err(format!("applied-once: {:?}", self.calls[number]));
                }
                Some(_) => {}
                None => self.check_lease(i64::from(change.key) - 100, *seen)?,
            }
        }
        // What each call must not fall behind: the highest revision that was answered before it began.
        let mut answered: Vec<(Time, i64)> =
            self.calls.iter().filter_map(|call| Some((call.ended, call.revision()?))).collect();
        answered.sort_unstable();
        let (mut answered, mut floor) = (answered.into_iter().peekable(), 0);
        for (number, call) in self.calls.iter().enumerate() {
            while let Some((_, revision)) = answered.next_if(|(ended, _)| *ended < call.began) {
                floor = floor.max(revision);
            }
            let checked =
                self.check_call(call, written.get(&number).copied(), floor).and_then(|()| self.check_user(call));
            checked.map_err(|check| format!("{check}: m{} after revision {floor}: {call:?}", call.member))?;
        }
        Ok(())
    }

    /// `written` is the revision at which its value was seen.
    fn check_call(&self, call: &Call, written: Option<i64>, floor: i64) -> Result<(), &'static str> {
        let rule = |holds: bool, name| if holds { Ok(()) } else { Err(name) };
        rule(written.is_none_or(|revision| revision > floor), "writes-keep-their-order")?;
        rule(call.revision().is_none_or(|revision| revision >= floor), "reads-are-fresh")?;
        if let (Op::Swap { key, expected }, Some(revision)) = (call.op, written) {
            rule(self.modified(key, revision - 1) == expected, "swaps-compare")?;
        }
        match (call.op, call.outcome) {
            (_, Outcome::Refused(Failure::NoLeader)) if call.ended < call.began + PATIENCE - 200 => {
                Err("calls-wait-for-a-leader")
            }
            (_, Outcome::Refused(_)) => rule(written.is_none(), "refused-is-not-done"),
            (Op::Put { .. }, Outcome::Done { revision, .. })
            | (Op::Swap { .. }, Outcome::Done { revision, detail: 1 }) => {
                rule(written == Some(revision), "acknowledged-is-kept")
            }
            (Op::Swap { key, expected }, Outcome::Done { revision, .. }) => {
                rule(written.is_none() && self.modified(key, revision) != expected, "swaps-compare")
            }
            (Op::Get { key, .. }, Outcome::Done { revision, detail }) => {
                rule(revision <= self.last() && self.modified(key, revision) == detail, "reads-match-the-history")
            }
            _ => Ok(()),
        }
    }

    fn check_user(&self, call: &Call) -> Result<(), &'static str> {
        let (Op::Put { user: Some(user), .. } | Op::Get { user: Some(user), .. }) = call.op else { return Ok(()) };
        let of = |task| self.calls.iter().filter(move |other| other.op == Op::Task(task));
        let is_before = |task| of(task).any(|other| other.is_done() && other.ended < call.began);
        let may_be_deleted = of(Task::DeleteUser(user)).any(|other| other.began <= call.ended);
        // An addition whose answer was lost may arrive after the deletion, and a grant likewise.
        let is_certain = of(Task::AddUser(user)).all(|other| other.outcome != Outcome::Unknown);
        match call.outcome {
            Outcome::Done { .. } if is_before(Task::DeleteUser(user)) && is_certain => Err("deleted-users-are-refused"),
            Outcome::Refused(Failure::PermissionDenied) if is_before(Task::GrantUser(user)) && !may_be_deleted => {
                Err("granted-users-are-served")
            }
            _ => Ok(()),
        }
    }

    fn check_lease(&self, lease: i64, ended: Time) -> Verdict {
        let is_early = |call: &&Call| match (call.op, call.outcome) {
            (Op::Grant { lease: id, .. } | Op::Renew(id), Outcome::Done { detail: ttl_secs @ 1.., .. }) => {
                id == lease && ended < call.began + 1_000 * ttl_secs as Time
            }
            _ => false,
        };
        self.calls
            .iter()
            .find(is_early)
            .map_or(Ok(()), |call| Err(format!("leases-never-end-early: at {ended} ms, after {call:?}")))
    }
}
