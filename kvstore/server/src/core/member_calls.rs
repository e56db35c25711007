//! Changes of members and of the leader: what the leader checks before, and what every member does afterwards.

use std::time::Instant;

use bytes::Bytes;
use prost::Message;
use raft::ProgressState;

use super::{
    CallId, Core, Failure, Halt,
    entry::{Entry, Kind},
    members::{Action, Member, MemberChange, RULES},
    message::{Body, Refusal},
    state::Write,
};
use crate::pb::etcdserverpb as pb;

/// Entries that a learner may lack when it is promoted.
const NEARLY_IN_SYNC: u64 = 1_000;

/// What the leader may refuse a change for.
const REFUSALS: [Failure; 8] = [
    Failure::MemberExists,
    Failure::PeerUrlExists,
    Failure::MemberNotFound,
    Failure::MemberNotLearner,
    Failure::LearnerNotReady,
    Failure::TooManyLearners,
    Failure::NotEnoughStarted,
    Failure::Unhealthy,
];

#[derive(Default)]
pub(super) struct MemberCalls {
    moves: Vec<Move>,
    /// Changes that are applied here, and not answered yet.
    spreading: Vec<Spreading>,
    /// The request ID of this member's description, and whether that was applied since the start.
    publishing: Option<u64>,
    is_published: bool,
    /// When this member, which was removed, stops. Until then its last answers and messages leave.
    stops_at: Option<Instant>,
    /// When the leader or the term last changed.
    pub(super) led_since: Option<Instant>,
}

/// A client waits for a member to lead.
struct Move {
    call: CallId,
    to: u64,
    began: Instant,
    /// The term and the leader that were asked. Each only once, because writes wait for an election while it tries.
    asked: Option<(u64, u64)>,
}

/// A change of the voters that others may not have heard of.
struct Spreading {
    call: CallId,
    answer: Bytes,
    index: u64,
    deadline: Instant,
}

// === impl Core ===

impl Core {
    /// The members, as this one knows them.
    pub(crate) fn members(&self) -> Vec<Member> {
        if self.state.members.has_list() { self.state.members.rows.clone() } else { vec![self.own_row()] }
    }

    pub(crate) fn has_removed(&self, member: u64) -> bool {
        self.state.members.removed.contains(&member)
    }

    /// Before a stop: lets another member lead. Returns false if there is none, or this one does not lead.
    pub(crate) fn hand_over(&mut self) -> bool {
        self.consensus.hand_over()
    }

    /// Completes a client's change.
    pub(super) fn prepare_change(&self, mut change: MemberChange) -> Result<MemberChange, Failure> {
        if !self.state.members.has_list() {
            change.founder = Some(self.own_row());
            self.state.members.after(&change)?;
        }
        // Nobody could ever reach this member again.
        if change.action() == Action::Add && !self.options.listens {
            return Err(Failure::NoPeerListener);
        }
        Ok(change)
    }

    /// On the leader: appends the next change of members, or refuses it.
    pub(super) fn append_changes(&mut self, now: Instant) {
        while self.consensus.can_change_members()
            && let Some((from, data)) = self.proposals.changes.pop_front()
        {
            let Ok(entry) = Entry::decode(&data) else { continue };
            let Ok(change) = MemberChange::decode(entry.request) else { continue };
            let checked = self.check_change(now, &change).and_then(|()| {
                let removes_leader = change.action() == Action::Remove && change.member.id == self.state.member;
                if removes_leader && !self.consensus.hand_over() { Err(Failure::Unhealthy) } else { Ok(removes_leader) }
            });
            match checked {
                // The others might never learn that it was committed. The next leader is asked again.
                Ok(true) => self.proposals.changes.push_front((from, data)),
                Ok(false) if change.changes_quorum() => self.consensus.append_change(&change, data),
                Ok(false) => self.accept_own(data),
                // A member that has just joined or started may lead before it has heard of all that are alive.
                Err(Failure::Unhealthy | Failure::NotEnoughStarted) if self.is_new_leader(now) => {
                    self.proposals.changes.push_front((from, data));
                    return;
                }
                Err(failure) => {
                    let refusal = Refusal { id: entry.id, reason: failure.to_string() };
                    if from == self.state.member {
                        self.handle_refusal(&refusal)
                    } else {
                        self.send(from, Body::Refusal(refusal))
                    }
                }
            }
        }
    }

    pub(super) fn handle_refusal(&mut self, refusal: &Refusal) {
        let failure = REFUSALS.into_iter().find(|failure| failure.to_string() == refusal.reason);
        if let Some(call) = self.proposals.take(refusal.id).and_then(|pending| pending.call) {
            self.answer(call, Err(failure.unwrap_or(Failure::Unhealthy)));
        }
    }

    /// The change was applied to the list.
    pub(super) fn follow_change(&mut self, now: Instant, change: &MemberChange, is_ours: bool) {
        let own = self.state.member;
        self.member_calls.is_published |= is_ours && change.action() == Action::Publish;
        self.counts.member_lists += 1;
        if change.changes_quorum()
            && let Err(error) = self.consensus.apply_change(change, self.state.members.conf_state(own))
        {
            self.stopped = Some(Halt::Members(error.to_string()));
        }
        self.consensus.sync_commit();
        if change.action() == Action::Remove {
            self.peers.forget(change.member.id);
            if change.member.id == own {
                self.handle_removal(now);
            }
        }
    }

    /// Holds the answer to a change back until the running voters know that it is committed. Before that they count the old
    /// voters: if the client then took the leader away, two of three could not elect another.
    pub(super) fn answer_once_spread(&mut self, now: Instant, call: CallId, answer: Bytes) {
        let deadline = now + self.options.election();
        self.member_calls.spreading.push(Spreading { call, answer, index: self.state.applied, deadline });
    }

    pub(super) fn answer_spread_changes(&mut self, now: Instant) {
        for change in std::mem::take(&mut self.member_calls.spreading) {
            let is_behind = |id: u64| self.is_active(now, id) && self.known_progress(id).index < change.index;
            // Nobody talks to a removed member.
            let is_removed = self.has_removed(self.state.member);
            if !is_removed && now < change.deadline && self.state.members.voters().any(is_behind) {
                self.member_calls.spreading.push(change);
            } else {
                self.answer(change.call, Ok(change.answer));
            }
        }
    }

    pub(super) fn handle_removal(&mut self, now: Instant) {
        self.consensus.step_down();
        self.member_calls.stops_at.get_or_insert(now + self.options.election());
    }

    pub(super) fn move_leader(&mut self, now: Instant, call: CallId, to: u64) -> Result<(), Failure> {
        if !self.state.members.conf_state(self.state.member).voters.contains(&to) {
            return Err(Failure::BadLeaderTransferee);
        }
        self.member_calls.moves.push(Move { call, to, began: now, asked: None });
        self.continue_moves(now);
        Ok(())
    }

    /// Answers those whose member leads or is down, and asks the leader for the others.
    pub(super) fn continue_moves(&mut self, now: Instant) {
        let leadership @ (_, leader) = (self.consensus.term(), self.consensus.leader());
        for mut waiting @ Move { call, to, began, .. } in std::mem::take(&mut self.member_calls.moves) {
            let runs = to == self.state.member || self.is_active(now, to);
            if to == leader {
                self.answer(call, Ok(pb::MoveLeaderResponse::default().encode_to_vec().into()));
            } else if !runs && now >= began + self.options.election() {
                self.answer(call, Err(Failure::BadLeaderTransferee));
            } else if now >= began + self.options.request_timeout() {
                self.answer(call, Err(Failure::Timeout));
            } else {
                if runs && leader != 0 && waiting.asked.replace(leadership) != Some(leadership) {
                    self.ask_to_hand_over(leader, to);
                }
                self.member_calls.moves.push(waiting);
            }
        }
    }

    fn ask_to_hand_over(&mut self, leader: u64, to: u64) {
        if leader == self.state.member {
            self.consensus.hand_over_to(to)
        } else {
            self.send(leader, Body::MoveLeader(to))
        }
    }

    pub(super) fn tick_members(&mut self, now: Instant) {
        self.continue_moves(now);
        if self.member_calls.stops_at.is_some_and(|at| at <= now) {
            self.stopped = Some(Halt::Removed);
        }
        self.publish(now);
    }

    /// Tells the others of this member, once after each start.
    pub(super) fn publish(&mut self, now: Instant) {
        let (calls, members) = (&self.member_calls, &self.state.members);
        let is_due = !calls.is_published && !self.proposals.has(calls.publishing) && members.has_list();
        if is_due && !members.is_joining && self.consensus.progress().index > 0 {
            let change = MemberChange::new(Action::Publish, self.own_row());
            let change = MemberChange { token_key: self.options.token_key.clone(), ..change };
            let entry = (Kind::Member, 0, change.encode_to_vec().into());
            self.member_calls.publishing = Some(self.submit_own(now, entry, Write::Member(Box::new(change))));
        }
    }

    fn is_new_leader(&self, now: Instant) -> bool {
        self.member_calls.led_since.is_some_and(|since| now < since + self.options.election())
    }

    fn own_row(&self) -> Member {
        let started_with = Some(self.consensus.progress());
        Member { id: self.state.member, started_with, rules: RULES, ..self.options.own.clone() }
    }

    fn check_change(&self, now: Instant, change: &MemberChange) -> Result<(), Failure> {
        let (next, id) = (self.state.members.after(change)?, change.member.id);
        let voters = next.voters().count();
        let is_active = |id: &u64| *id == self.state.member || self.is_active(now, *id);
        let keeps_quorum = next.voters().filter(is_active).count() > voters / 2 || !self.options.strict_changes;
        let is_in_sync = |learner: &raft::Progress| {
            learner.state == ProgressState::Replicate && learner.matched + NEARLY_IN_SYNC >= self.consensus.committed()
        };
        let refusal = match change.action() {
            Action::Add if change.member.is_learner => {
                (next.rows.len() - voters > self.options.max_learners).then_some(Failure::TooManyLearners)
            }
            // As in etcd a single member may add a voter, although it then has no quorum until that one starts.
            Action::Add => (!keeps_quorum && voters > 2).then_some(Failure::NotEnoughStarted),
            Action::Promote if !(is_active(&id) && self.consensus.follower(id).is_some_and(is_in_sync)) => {
                Some(Failure::LearnerNotReady)
            }
            Action::Remove if self.options.strict_changes && self.is_needed_for_room(now, id) => {
                Some(Failure::Unhealthy)
            }
            Action::Promote | Action::Remove => (!keeps_quorum).then_some(Failure::Unhealthy),
            Action::Update | Action::Publish => None,
        };
        refusal.map_or(Ok(()), Err)
    }
}
