//! Linearizable reads, on any member.
//!
//! ```text
//!  new ──a round asks for the read index──> confirmed, by index ──that index is applied──> answered
//! ```
//! The leader asks a quorum; a follower asks the leader, for which that question is one more read. One round runs at a
//! time, and all reads that arrive meanwhile share the next.

use std::{collections::BTreeMap, time::Instant};

use super::{
    CallId, Caller, Core, Failure, Read,
    message::{Body, Question, Reply, Topic},
};

/// Ticks after which a question to the leader is repeated.
pub(super) const REPEAT_TICKS: u32 = 5;

pub(super) enum Reader {
    Client(CallId, Caller, Read),
    /// A question of a member, which may be this one, that came in this term.
    Member {
        from: u64,
        term: u64,
        question: Question,
    },
}

struct Waiting {
    reader: Reader,
    deadline: Instant,
}

struct Round {
    id: u64,
    /// The term and the leader that were asked.
    asked: (u64, u64),
    repeat_at: Instant,
    reads: Vec<Waiting>,
}

#[derive(Default)]
pub(super) struct Reads {
    new: Vec<Waiting>,
    round: Option<Round>,
    confirmed: BTreeMap<u64, Vec<Waiting>>,
}

// === impl Reads ===

impl Reads {
    pub(super) fn is_round_due(&self) -> bool {
        !self.new.is_empty() && self.round.is_none()
    }

    /// Ends the round with this ID, if it is the current one.
    pub(super) fn confirm(&mut self, id: u64, index: u64) {
        if let Some(mut round) = self.round.take_if(|round| round.id == id) {
            self.confirmed.entry(index).or_default().append(&mut round.reads);
        }
    }
}

// === impl Core ===

impl Core {
    /// Answers once everything that was acknowledged so far is applied here.
    pub(super) fn read(&mut self, now: Instant, reader: Reader) {
        // A barrier checks that the store's threads still work, so it always goes through them.
        let is_barrier = matches!(reader, Reader::Client(_, _, Read::Barrier(_)));
        if !is_barrier && self.consensus.read_now().is_some_and(|index| index <= self.state.applied) {
            return self.answer_reader(now, reader);
        }
        self.reads.new.push(Waiting { reader, deadline: now + self.options.request_timeout() });
    }

    /// Answers once this index is applied here.
    pub(super) fn read_at(&mut self, now: Instant, (index, deadline): (u64, Instant), reader: Reader) {
        if index <= self.state.applied {
            return self.answer_reader(now, reader);
        }
        self.reads.confirmed.entry(index).or_default().push(Waiting { reader, deadline });
    }

    /// Starts a round if one is due, and repeats the question of one that lasts.
    pub(super) fn ask_read_index(&mut self, now: Instant) {
        let asked @ (_, leader) = (self.consensus.term(), self.consensus.leader());
        if let Some(mut void) = self.reads.round.take_if(|round| round.asked != asked) {
            void.reads.append(&mut self.reads.new);
            self.reads.new = void.reads;
        }
        let is_leader = self.consensus.is_leader();
        if self.reads.is_round_due() && leader != 0 && (!is_leader || self.consensus.can_read()) {
            let (id, reads) = (self.next_id(), std::mem::take(&mut self.reads.new));
            self.reads.round = Some(Round { id, asked, repeat_at: now, reads });
            if is_leader {
                self.consensus.confirm(id);
            }
        }
        if let Some(round) = self.reads.round.as_mut().filter(|round| !is_leader && round.repeat_at <= now) {
            round.repeat_at = now + REPEAT_TICKS * self.options.tick;
            let question = Question { id: round.id, topic: Topic::ReadIndex as i32, lease: 0 };
            self.send(leader, Body::Question(question));
        }
    }

    pub(super) fn answer_confirmed_reads(&mut self, now: Instant) {
        while let Some(first) = self.reads.confirmed.first_entry().filter(|first| *first.key() <= self.state.applied) {
            first.remove().into_iter().for_each(|waiting| self.answer_reader(now, waiting.reader));
        }
    }

    pub(super) fn handle_question(&mut self, now: Instant, from: u64, question: Question) {
        // The member asks again when it learns of the leader.
        if self.consensus.is_leader() {
            self.read(now, Reader::Member { from, term: self.consensus.term(), question });
        }
    }

    pub(super) fn reply(&mut self, now: Instant, to: u64, reply: Reply) {
        if to == self.state.member { self.handle_lease_reply(now, reply) } else { self.send(to, Body::Reply(reply)) }
    }

    pub(super) fn time_out_reads(&mut self, now: Instant) {
        let failure = self.failure_of_late_read();
        let Reads { new, round, confirmed } = &mut self.reads;
        for reads in confirmed.values_mut().chain(round.as_mut().map(|round| &mut round.reads)).chain([new]) {
            for late in reads.extract_if(.., |waiting| waiting.deadline <= now) {
                if let Reader::Client(call, ..) = late.reader {
                    self.answers.push((call, Err(failure)));
                }
            }
        }
        confirmed.retain(|_, reads| !reads.is_empty());
    }

    pub(super) fn failure_of_late_read(&self) -> Failure {
        if self.consensus.leader() == 0 { Failure::NoLeader } else { Failure::Timeout }
    }

    fn answer_reader(&mut self, now: Instant, reader: Reader) {
        match reader {
            Reader::Client(call, caller, read) => self.answer_read(now, call, caller, read),
            Reader::Member { from, term, question } => {
                let reply = Reply { id: question.id, index: self.state.applied, ..Reply::default() };
                if question.topic() == Topic::ReadIndex {
                    self.reply(now, from, reply);
                } else if term == self.consensus.term() && self.consensus.is_leader() {
                    self.answer_about_leases(now, from, question, reply);
                }
            }
        }
    }
}
