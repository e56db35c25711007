//! Tells whether another member has the same history.
//!
//! raft trusts that an index and a term name one entry. That fails once a majority has forgotten votes and entries, as with old or empty
//! disks: they elect a leader that lacks what a third member has committed, even in a term that was used before. So each message says where
//! its sender stands. Members of different histories ignore each other, and the one that has no majority stops. An only voter always has
//! one, but then it is the one that has forgotten.

use prost::Message;

use super::{Core, Halt};

/// Terms that are remembered. Older ones cannot be compared.
const MOST_TERMS: usize = 256;

/// The latest terms of the applied entries, oldest first and without a gap. It is part of the state.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct History {
    #[prost(message, repeated, tag = "1")]
    terms: Vec<Term>,
}

#[derive(Clone, Copy, PartialEq, Eq, Message)]
struct Term {
    #[prost(uint64, tag = "1")]
    number: u64,
    #[prost(uint64, tag = "2")]
    first_index: u64,
    /// The ID of its first request, which is random; 0 while it has none.
    #[prost(fixed64, tag = "3")]
    mark: u64,
}

/// Where a member stands in its history.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct Tip {
    /// Its current term, which may not be on its disk yet.
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(bool, tag = "2")]
    leads: bool,
    /// Differs between clusters that were founded with the same flags; 0 in their first moments.
    #[prost(fixed32, tag = "3")]
    origin: u32,
    #[prost(uint64, tag = "4")]
    applied: u64,
    #[prost(uint64, tag = "5")]
    applied_term: u64,
    /// Its last term that has a mark.
    #[prost(message, optional, tag = "6")]
    marked: Option<Term>,
    #[prost(bool, tag = "7")]
    is_only_voter: bool,
}

// === impl History ===

impl History {
    pub(crate) fn begin_term(&mut self, number: u64, first_index: u64) {
        if self.terms.len() >= MOST_TERMS {
            self.terms.remove(0);
        }
        self.terms.push(Term { number, first_index, mark: 0 });
    }

    /// A request is applied. Nothing is noted in a term that began before a checkpoint of 0.3.0: its first request is not known.
    pub(crate) fn note_request(&mut self, id: u64) {
        if let Some(term) = self.terms.last_mut().filter(|term| term.mark == 0) {
            term.mark = id;
        }
    }

    /// The index must be applied.
    fn term_at(&self, index: u64) -> Option<u64> {
        self.terms.iter().rfind(|term| term.first_index <= index).map(|term| term.number)
    }

    fn contradicts(&self, other: Term) -> bool {
        let own = self.terms.iter().rfind(|term| term.number <= other.number).filter(|it| it.number == other.number);
        own.is_some_and(|own| own.first_index != other.first_index || ![0, other.mark].contains(&own.mark))
    }
}

// === impl Core ===

impl Core {
    pub(super) fn tip(&self) -> Tip {
        Tip {
            term: self.consensus.term(),
            leads: self.consensus.is_leader(),
            origin: self.origin(),
            applied: self.state.applied,
            applied_term: self.state.applied_term,
            marked: self.state.history.terms.iter().rfind(|term| term.mark != 0).copied(),
            is_only_voter: self.is_only_voter(),
        }
    }

    /// Whether it is certain that a member has another history.
    pub(super) fn differs_from(&self, tip: &Tip) -> bool {
        let origins = [self.origin(), tip.origin];
        if (!origins.contains(&0) && origins[0] != origins[1])
            || tip.marked.is_some_and(|term| self.state.history.contradicts(term))
        {
            return true;
        }
        let in_log = self.consensus.term_at(tip.applied);
        if tip.applied <= self.state.applied {
            return in_log.or(self.state.history.term_at(tip.applied)).is_some_and(|term| term != tip.applied_term);
        }
        // A leader has all that was committed up to its term.
        self.consensus.is_leader() && tip.term <= self.consensus.term() && in_log != Some(tip.applied_term)
    }

    /// Stops an only voter that lacks what a member has applied, which is not removed: its disk is a copy, maybe from before there were more.
    pub(super) fn check_only_voter(&mut self, witness: u64, tip: &Tip) {
        // Until then its log may hold a promotion that the others have applied.
        let is_settled = self.is_only_voter() && self.consensus.can_change_members();
        if is_settled && (tip.applied > self.consensus.last_index() || self.differs_from(tip)) {
            self.stopped.get_or_insert(Halt::OnlyVoterForgot { member: self.state.member, witness });
        }
    }

    /// Takes the tip of a member that has another history.
    pub(super) fn handle_other_history(&mut self, from: u64, tip: &Tip) {
        if tip.leads {
            self.give_way_to(from);
        }
    }

    /// Stops for the leader of another history, unless the own one has a leader too. Of those two, one will miss its quorum soon.
    pub(super) fn give_way_to(&mut self, leader: u64) {
        let will_stop = self.peers.tip_of(leader).is_some_and(|tip| tip.is_only_voter);
        if !will_stop && [0, leader].contains(&self.consensus.leader()) {
            self.stopped = Some(Halt::OtherHistory { member: self.state.member, leader });
        }
    }

    fn is_only_voter(&self) -> bool {
        self.state.members.voters().eq([self.state.member])
    }

    /// The key for tokens is random, and the first thing that founders agree on.
    fn origin(&self) -> u32 {
        crc32c::crc32c(&self.state.members.token_key)
    }
}
