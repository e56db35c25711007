//! Writes on their way into the log, from any member.
//!
//! A follower forwards an entry to the leader, and answers its client when it applies that entry itself. An entry may be
//! appended only in the term in which it was sent. So once an entry of a later term is applied, a write that is still
//! waiting was lost for good, and is sent again: clients do not notice a change of the leader, and nothing is applied twice.

use std::{
    collections::{HashMap, VecDeque},
    time::Instant,
};

use bytes::Bytes;

use super::{
    CallId, Core, Failure,
    auth::Principal,
    consensus::MAX_MESSAGE_BYTES,
    entry::{Entry, Kind},
    message::{self, Body},
    state::Write,
};

/// Writes that may be proposed and not applied yet: etcd's limit for the same.
pub(super) const MAX_PENDING: usize = 5_000;

/// A write of this member that is not applied yet.
pub(super) struct Pending {
    pub(super) call: Option<CallId>,
    pub(super) principal: Principal,
    pub(super) write: Write,
    entry: Entry,
    /// The term in which it was given to the leader.
    sent_in: Option<u64>,
    deadline: Instant,
}

#[derive(Default)]
pub(super) struct Proposals {
    pending: HashMap<u64, Pending>,
    /// Request IDs that wait for a leader.
    unsent: Vec<u64>,
    /// Number of the last message to a leader.
    sequence: u64,
    /// On the leader: entries for its next append.
    accepted: Vec<Vec<u8>>,
    /// On the leader: changes of members with who asked, which are appended one at a time.
    pub(super) changes: VecDeque<(u64, Vec<u8>)>,
    /// On the leader: the last sequence number of each member and run.
    received: HashMap<(u64, u64), u64>,
}

// === impl Proposals ===

impl Proposals {
    pub(super) fn count(&self) -> usize {
        self.pending.len()
    }

    pub(super) fn has(&self, id: Option<u64>) -> bool {
        id.is_some_and(|id| self.pending.contains_key(&id))
    }

    pub(super) fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }

    pub(super) fn take(&mut self, id: u64) -> Option<Pending> {
        self.pending.remove(&id)
    }

    /// Drops what was accepted in a term that is over.
    pub(super) fn end_term(&mut self) {
        self.accepted.clear();
        self.changes.clear();
        self.received.clear();
    }

    /// An entry of this term was applied, and so was all that earlier terms have committed.
    pub(super) fn resend_before(&mut self, term: u64) {
        let lost =
            self.pending.iter_mut().filter_map(|(id, it)| it.sent_in.take_if(|sent| *sent < term).and(Some(*id)));
        self.unsent.extend(lost);
        self.unsent.sort_unstable();
    }

    fn accept(&mut self, from: u64, entry: Vec<u8>) {
        if Entry::is_of_kind(&entry, Kind::Member) {
            self.changes.push_back((from, entry));
        } else {
            self.accepted.push(entry);
        }
    }
}

// === impl Core ===

impl Core {
    /// Proposes a write whose permissions were checked. Returns its request ID.
    pub(super) fn submit(
        &mut self,
        now: Instant,
        (call, principal): (Option<CallId>, Principal),
        (kind, chosen, request): (Kind, i64, Bytes),
        write: Write,
    ) -> u64 {
        let id = match call {
            Some(call) => self.id_base.wrapping_add(call.0),
            None => self.next_id(),
        };
        let (auth_revision, name) = (principal.revision(), principal.name().to_owned());
        let entry = Entry { kind, id, auth_revision, chosen, principal: name, request };
        let deadline = now + self.options.request_timeout();
        self.proposals.pending.insert(id, Pending { call, principal, write, entry, sent_in: None, deadline });
        self.proposals.unsent.push(id);
        id
    }

    /// Proposes a write of the store itself. Returns its request ID.
    pub(super) fn submit_own(&mut self, now: Instant, entry: (Kind, i64, Bytes), write: Write) -> u64 {
        self.submit(now, (None, Principal::Store), entry, write)
    }

    /// On the leader: appends an entry that makes sense only in this term. Returns its request ID.
    pub(super) fn append_own(&mut self, kind: Kind, chosen: i64, request: Bytes) -> u64 {
        let (id, auth_revision) = (self.next_id(), Principal::Store.revision());
        self.proposals
            .accepted
            .push(Entry { kind, id, auth_revision, chosen, principal: String::new(), request }.encode());
        id
    }

    /// Gives waiting writes to the leader. On the leader, appends them.
    pub(super) fn flush_proposals(&mut self, now: Instant) {
        let (leader, term, own) = (self.consensus.leader(), self.consensus.term(), self.state.member);
        if leader == 0 {
            return;
        }
        let (mut entries, mut bytes) = (Vec::new(), 0);
        for id in std::mem::take(&mut self.proposals.unsent) {
            let Some(pending) = self.proposals.pending.get_mut(&id) else { continue };
            pending.sent_in = Some(term);
            let entry = pending.entry.encode();
            if leader == own {
                self.proposals.accept(own, entry);
                continue;
            }
            bytes += entry.len();
            entries.push(entry);
            if bytes >= MAX_MESSAGE_BYTES {
                self.forward(leader, std::mem::take(&mut entries));
                bytes = 0;
            }
        }
        if !entries.is_empty() {
            self.forward(leader, entries);
        }
        self.append_changes(now);
        if self.consensus.can_append() && !self.proposals.accepted.is_empty() {
            self.consensus.append(self.proposals.accepted.drain(..));
        }
    }

    pub(super) fn handle_proposals(&mut self, from: u64, proposals: message::Proposals) {
        if !self.consensus.is_leader() || proposals.term != self.consensus.term() {
            return;
        }
        let last = self.proposals.received.entry((from, proposals.run)).or_default();
        if proposals.sequence > *last {
            *last = proposals.sequence;
            proposals.entries.into_iter().for_each(|entry| self.proposals.accept(from, entry));
        }
    }

    pub(super) fn accept_own(&mut self, entry: Vec<u8>) {
        self.proposals.accepted.push(entry);
    }

    pub(super) fn time_out_proposals(&mut self, now: Instant) {
        self.fail_proposals(|pending| pending.deadline <= now);
    }

    /// A snapshot does not say which writes are in it.
    pub(super) fn fail_proposals_up_to(&mut self, term: u64) {
        self.fail_proposals(|pending| pending.sent_in.is_some_and(|sent| sent <= term));
    }

    fn fail_proposals(&mut self, is_over: impl Fn(&Pending) -> bool) {
        let mut over: Vec<_> = self.proposals.pending.extract_if(|_, pending| is_over(pending)).collect();
        over.sort_unstable_by_key(|(id, _)| *id);
        self.counts.failed_proposals += over.len() as u64;
        for (_, Pending { call, sent_in, .. }) in over {
            // Clients take "no leader" for "not done".
            let failure = if sent_in.is_some() { Failure::Timeout } else { Failure::NoLeader };
            self.answers.extend(call.map(|call| (call, Err(failure))));
        }
        self.proposals.unsent.retain(|id| self.proposals.pending.contains_key(id));
    }

    fn forward(&mut self, leader: u64, entries: Vec<Vec<u8>>) {
        self.proposals.sequence += 1;
        let (term, run, sequence) = (self.consensus.term(), self.id_base, self.proposals.sequence);
        self.send(leader, Body::Proposals(message::Proposals { term, run, sequence, entries }));
    }
}
