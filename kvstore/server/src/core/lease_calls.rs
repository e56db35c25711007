//! What only the leader can do about leases: renew them, tell their time, and end them. Other members ask it.

use std::{
    collections::{BTreeMap, HashMap},
    time::{Duration, Instant},
};

use super::{
    CallId, Caller, Core, Read,
    entry::Kind,
    message::{Body, Question, Reply, Topic},
    reads::{REPEAT_TICKS, Reader},
    request::LeaseCall,
};

/// Time between two searches for remaining times that should be noted in the log.
const NOTES_EVERY: Duration = Duration::from_secs(1);

/// A client's request that waits for the leader.
struct Asked {
    call: CallId,
    caller: Caller,
    request: LeaseCall,
    /// The term and the leader that were asked last.
    asked: (u64, u64),
    repeat_at: Instant,
    deadline: Instant,
}

#[derive(Default)]
pub(super) struct LeaseCalls {
    asked: BTreeMap<u64, Asked>,
    /// On the leader: replies to renewals and their receivers, by the request ID of the entry that they wait for.
    renewals: HashMap<u64, (u64, Reply)>,
    noted_at: Option<Instant>,
}

// === impl Core ===

impl Core {
    pub(super) fn ask_about_leases(&mut self, now: Instant, call: CallId, caller: Caller, request: LeaseCall) {
        let (id, deadline) = (self.next_id(), now + self.options.request_timeout());
        self.lease_calls.asked.insert(id, Asked { call, caller, request, asked: (0, 0), repeat_at: now, deadline });
        self.send_lease_question(now, id);
    }

    /// Fails calls that are late, and repeats the others. A repeated renewal does no harm.
    pub(super) fn repeat_lease_questions(&mut self, now: Instant) {
        let failure = self.failure_of_late_read();
        let late = self.lease_calls.asked.extract_if(.., |_, asked| asked.deadline <= now);
        self.answers.extend(late.map(|(_, asked)| (asked.call, Err(failure))));
        let ids: Vec<u64> = self.lease_calls.asked.keys().copied().collect();
        ids.into_iter().for_each(|id| self.send_lease_question(now, id));
    }

    pub(super) fn handle_lease_reply(&mut self, now: Instant, reply: Reply) {
        if let Some(Asked { call, caller, request, deadline, .. }) = self.lease_calls.asked.remove(&reply.id) {
            self.read_at(now, (reply.index, deadline), Reader::Client(call, caller, Read::Lease(request, reply)));
        }
    }

    /// On the leader, once a quorum has confirmed it.
    pub(super) fn answer_about_leases(&mut self, now: Instant, to: u64, question: Question, mut reply: Reply) {
        let leases = &mut self.state.leases;
        match question.topic() {
            Topic::Renew => {
                reply.granted_secs = leases.keep_alive(now, question.lease).unwrap_or(0);
                if reply.granted_secs > 0 && leases.must_remove_note(question.lease) {
                    let id = self.append_notes(&[(question.lease, 0)]);
                    self.lease_calls.renewals.insert(id, (to, reply));
                    return;
                }
            }
            Topic::TimeToLive => {
                if let Some(status) = leases.status(now, question.lease) {
                    (reply.granted_secs, reply.left_secs) = (status.granted_secs, status.left_secs);
                }
            }
            Topic::Leases => reply.leases = leases.ids(),
            Topic::ReadIndex => {}
        }
        self.reply(now, to, reply);
    }

    /// The entry with this request ID was applied.
    pub(super) fn finish_renewal(&mut self, now: Instant, id: u64) {
        if let Some((to, reply)) = self.lease_calls.renewals.remove(&id) {
            self.reply(now, to, reply);
        }
    }

    pub(super) fn stop_counting_leases(&mut self) {
        self.state.leases.pause();
        self.lease_calls.renewals.clear();
    }

    /// On the leader, at each tick: proposes the end of expired leases, and notes of remaining times.
    pub(super) fn expire_leases(&mut self, now: Instant) {
        if self.state.leases.is_paused() {
            return;
        }
        if self.consensus.is_slow() {
            // Renewals may be waiting for the same disk.
            return self.state.leases.extend(now, self.options.tick);
        }
        while let ids @ [_, ..] = &self.state.leases.expired(now)[..] {
            let request: Vec<u8> = ids.iter().flat_map(|id| id.to_le_bytes()).collect();
            self.append_own(Kind::LeaseExpire, self.consensus.term() as i64, request.into());
        }
        // A full disk keeps its last room for requests that free some.
        if self.lease_calls.noted_at.is_none_or(|at| now >= at + NOTES_EVERY) && !self.is_full() {
            self.lease_calls.noted_at = Some(now);
            while let notes @ [_, ..] = &self.state.leases.notes_due(now)[..] {
                self.append_notes(notes);
            }
        }
    }

    fn append_notes(&mut self, notes: &[(i64, i64)]) -> u64 {
        let numbers = [self.state.applied as i64].into_iter().chain(notes.iter().flat_map(|(id, secs)| [*id, *secs]));
        let request: Vec<u8> = numbers.flat_map(i64::to_le_bytes).collect();
        self.append_own(Kind::LeaseExpire, -(self.consensus.term() as i64), request.into())
    }

    fn send_lease_question(&mut self, now: Instant, id: u64) {
        let to @ (_, leader) = (self.consensus.term(), self.consensus.leader());
        let is_own = leader == self.state.member;
        let is_due = |asked: &&mut Asked| leader != 0 && (asked.asked != to || (!is_own && asked.repeat_at <= now));
        let Some(asked) = self.lease_calls.asked.get_mut(&id).filter(is_due) else { return };
        (asked.asked, asked.repeat_at) = (to, now + REPEAT_TICKS * self.options.tick);
        let (topic, lease) = match asked.request {
            LeaseCall::KeepAlive(lease) => (Topic::Renew, lease),
            LeaseCall::TimeToLive(request) => (Topic::TimeToLive, request.id),
            LeaseCall::List => (Topic::Leases, 0),
        };
        let question = Question { id, topic: topic as i32, lease };
        if is_own { self.handle_question(now, leader, question) } else { self.send(leader, Body::Question(question)) }
    }
}
