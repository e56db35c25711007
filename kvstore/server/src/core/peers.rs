//! Messages from and to the other members, and what this one knows about them.

use std::{collections::BTreeMap, time::Instant};

use raft::{ProgressState, eraftpb::MessageType};

use super::{
    Core, Halt,
    history::Tip,
    message::{Body, Envelope, Progress, StateHash},
};

/// Ticks between two pings. Followers would not hear of each other otherwise.
const PING_TICKS: u64 = 4;
/// The log keeps for members that are away at most this share of what a snapshot would send them, or so many bytes if that is more.
const SHARE_FOR_ABSENT: u64 = 64;
const BYTES_FOR_ABSENT: u64 = 4 << 20;

#[derive(Debug, Default)]
pub(super) struct Peer {
    heard_at: Option<Instant>,
    /// The most that it has reported.
    progress: Progress,
    pub(super) hash: StateHash,
    tip: Option<Tip>,
    lacks_room: bool,
    /// By its last ping.
    hears: Vec<u64>,
}

#[derive(Default)]
pub(super) struct Peers {
    pub(super) rows: BTreeMap<u64, Peer>,
    outgoing: Vec<Envelope>,
}

/// Another member, for metrics.
pub(crate) struct PeerStatus {
    pub(crate) id: u64,
    pub(crate) is_active: bool,
    /// Entries that are committed here, and that it has not reported.
    pub(crate) lag: u64,
}

// === impl Peers ===

impl Peers {
    pub(super) fn forget(&mut self, id: u64) {
        self.rows.remove(&id);
    }

    pub(super) fn lacks_room(&self, id: u64) -> bool {
        self.rows.get(&id).is_some_and(|peer| peer.lacks_room)
    }

    pub(super) fn tip_of(&self, id: u64) -> Option<&Tip> {
        self.rows.get(&id)?.tip.as_ref()
    }

    pub(super) fn has_outgoing(&self) -> bool {
        !self.outgoing.is_empty()
    }
}

// === impl Core ===

impl Core {
    /// Takes a message of another member. [`advance`](Self::advance) must follow, once for any number of them.
    pub(crate) fn handle_message(&mut self, now: Instant, envelope: Envelope) {
        let (from, own) = (envelope.from, self.state.member);
        let Some(body) = self.open(now, envelope) else { return };
        match body {
            Body::Raft(message) => {
                let Some(message) = message.into_raft(from, own) else { return };
                // The leader counts only on entries that this member has acknowledged. raft would panic.
                let is_heartbeat = message.msg_type() == MessageType::MsgHeartbeat;
                if is_heartbeat && message.term >= self.consensus.term() && message.commit > self.consensus.last_index()
                {
                    return self.halt_for_lost_data(from, Progress { term: message.term, index: message.commit });
                }
                // A snapshot comes with its state, by `install`.
                if message.msg_type() != MessageType::MsgSnapshot {
                    self.consensus.step(message);
                    self.follow_leader(now);
                }
            }
            Body::Proposals(proposals) => self.handle_proposals(from, proposals),
            Body::Refusal(refusal) => self.handle_refusal(&refusal),
            Body::Question(question) => self.handle_question(now, from, question),
            Body::Reply(reply) => {
                self.reads.confirm(reply.id, reply.index);
                self.handle_lease_reply(now, reply);
            }
            Body::Ping(hash) => self.peers.rows.entry(from).or_default().hash = hash,
            Body::Removed(_) => self.handle_removal(now),
            Body::MoveLeader(to) => self.consensus.hand_over_to(to),
            Body::OtherHistory(_) => self.give_way_to(from),
        }
    }

    /// Messages to this member were dropped. `has_ended`: nothing listens at its address any more.
    pub(crate) fn handle_unreachable(&mut self, id: u64, has_ended: bool) {
        self.consensus.report_unreachable(id);
        if has_ended && id == self.consensus.leader() {
            // One after the other, so that they do not split the vote.
            let before = self.state.members.voters().filter(|voter| *voter != id && *voter < self.state.member).count();
            self.consensus.expect_election(2 * before + 1);
        }
    }

    /// At a member's address runs a cluster that has taken the place of this one. Going on would make two histories.
    pub(crate) fn handle_replacement(&mut self, at: u64, cluster: u64) {
        // One that has never had others is itself the member that was recovered elsewhere.
        if self.state.members.get(at).is_some() || at == self.state.member {
            self.stopped.get_or_insert(Halt::Replaced { at, cluster });
        }
    }

    pub(crate) fn take_messages(&mut self) -> Vec<Envelope> {
        std::mem::take(&mut self.peers.outgoing)
    }

    pub(crate) fn peer_status(&self, now: Instant) -> impl Iterator<Item = PeerStatus> + '_ {
        self.others().map(move |id| PeerStatus {
            id,
            is_active: self.is_active(now, id),
            lag: self.consensus.committed().saturating_sub(self.known_progress(id).index),
        })
    }

    /// The body, unless the message must be ignored.
    pub(super) fn open(&mut self, now: Instant, envelope: Envelope) -> Option<Body> {
        let Envelope { from, to, sender_has, receiver_had, body, tip, lacks_room, hears } = envelope;
        if to == self.state.member && receiver_had.index > 0 && self.has_always_been_alone() {
            self.stopped.get_or_insert(Halt::ForgottenMembers { member: to, witness: from });
        }
        // A sender that is not in the list may have been added while this member was away.
        if to != self.state.member || from == to || !self.state.members.has_list() || self.stopped.is_some() {
            return None;
        }
        if self.state.members.removed.contains(&from) {
            if !matches!(body, Some(Body::Removed(_))) {
                self.send(from, Body::Removed(true));
            }
            return None;
        }
        self.peers.rows.entry(from).or_default().tip = tip;
        if let Some(tip) = &tip {
            self.check_only_voter(from, tip);
        }
        if self.stopped.is_some() {
            return None;
        }
        if let Some(tip) = tip.filter(|tip| self.differs_from(tip)) {
            self.handle_other_history(from, &tip);
            return None;
        }
        // Only a witness of the same history counts, or both sides would stop.
        if receiver_had.term > self.consensus.term() || receiver_had.index > self.consensus.last_index() {
            self.halt_for_lost_data(from, receiver_had);
            return None;
        }
        let peer = self.peers.rows.entry(from).or_default();
        (peer.heard_at, peer.progress) = (Some(now), peer.progress.max(sender_has));
        if matches!(body, Some(Body::Ping(_))) {
            peer.hears = hears;
        }
        if !std::mem::replace(&mut peer.lacks_room, lacks_room) && lacks_room {
            self.share_room(now);
        }
        body
    }

    pub(super) fn send(&mut self, to: u64, body: Body) {
        let envelope = self.envelope(to, body);
        self.peers.outgoing.push(envelope);
    }

    pub(super) fn envelope(&self, to: u64, body: Body) -> Envelope {
        let (sender_has, receiver_had) = (self.consensus.progress(), self.known_progress(to));
        // Judged again, because this member may have applied more since. A read index must not reach another history.
        let differs = self.consensus.is_leader() && self.peers.tip_of(to).is_some_and(|tip| self.differs_from(tip));
        let body = Some(if differs { Body::OtherHistory(true) } else { body });
        let (tip, lacks_room) = (Some(self.tip()), self.lacks_room);
        Envelope { from: self.state.member, to, sender_has, receiver_had, body, tip, lacks_room, hears: Vec::new() }
    }

    pub(super) fn send_raft_messages(&mut self) {
        for message in self.consensus.take_messages() {
            if message.msg_type() == MessageType::MsgSnapshot {
                self.begin_transfer(message);
            } else {
                self.send(message.to, Body::Raft(message.into()));
            }
        }
    }

    pub(super) fn ping(&mut self, now: Instant) {
        if self.ticks % PING_TICKS != 1 {
            return;
        }
        let hears: Vec<u64> = self.others().filter(|id| self.is_active(now, *id)).collect();
        let ping = |id| Envelope { hears: hears.clone(), ..self.envelope(id, Body::Ping(self.hash_check.own)) };
        let pings: Vec<Envelope> = self.others().map(ping).collect();
        self.peers.outgoing.extend(pings);
        self.update_warnings(now);
    }

    pub(super) fn is_heard_by_another(&self, now: Instant, id: u64) -> bool {
        self.peers.rows.iter().any(|(witness, peer)| peer.hears.contains(&id) && self.is_active(now, *witness))
    }

    /// Whether the member was heard within the time of an election.
    pub(super) fn is_active(&self, now: Instant, id: u64) -> bool {
        self.peers.rows.get(&id).and_then(|peer| peer.heard_at).is_some_and(|at| now <= at + self.options.election())
    }

    /// As far as its last message shows.
    pub(super) fn runs_0_3(&self, id: u64) -> bool {
        self.peers.rows.get(&id).is_some_and(|peer| peer.tip.is_none())
    }

    /// Drops applied entries that no follower needs.
    pub(super) fn trim_log(&mut self, now: Instant) {
        let applied = self.state.applied;
        let needed = self.others().filter(|id| self.is_active(now, *id)).filter_map(|id| {
            let follower = self.consensus.follower(id)?;
            let has = if follower.state == ProgressState::Probe { follower.next_idx - 1 } else { follower.matched };
            Some(has.max(follower.pending_snapshot))
        });
        // A follower that loads a snapshot needs all that was written meanwhile, or it would never catch up.
        let needed = needed.chain(self.transfers.oldest_index()).min().unwrap_or(applied);
        let spare = if self.state.members.is_alone() { 0 } else { self.options.catch_up_entries };
        // Every member tells every other what it has for good, so a follower keeps nothing for its time as leader either.
        let everywhere = self.others().map(|id| self.known_progress(id).index).min().unwrap_or(applied);
        // Without the first entry a new member starts from a snapshot, which tells it the members.
        let unneeded = needed.min(applied.saturating_sub(spare).max(everywhere)).max(1);
        let present = self.others().filter(|id| self.is_active(now, *id));
        let only_for_absent = present.map(|id| self.known_progress(id).index).fold(needed, u64::min);
        let absent_bytes = (self.state.size() / SHARE_FOR_ABSENT).max(BYTES_FOR_ABSENT) as usize;
        let (log, usual_bytes) = (self.consensus.log_mut(), self.options.log_bytes);
        log.shrink(unneeded.min(applied), 0);
        log.shrink(only_for_absent.min(applied), absent_bytes);
        let backlog = self.transfers.backlog(if needed < applied { log.bytes() } else { 0 }, usual_bytes);
        log.shrink(backlog.map_or(applied, |backlog| backlog.after_index), usual_bytes);
        log.shrink(applied, backlog.map_or(usual_bytes, |backlog| backlog.most_bytes));
    }

    pub(super) fn others(&self) -> impl Iterator<Item = u64> + '_ {
        self.state.members.rows.iter().map(|member| member.id).filter(|id| *id != self.state.member)
    }

    pub(super) fn known_progress(&self, id: u64) -> Progress {
        let published = self.state.members.get(id).and_then(|member| member.started_with).unwrap_or_default();
        self.peers.rows.get(&id).map_or(published, |peer| peer.progress.max(published))
    }

    /// The first addition of a member makes the list, and may be in the part of the log that is not applied yet.
    pub(super) fn has_always_been_alone(&self) -> bool {
        !self.state.members.has_list() && self.state.applied == self.consensus.last_index()
    }

    fn halt_for_lost_data(&mut self, witness: u64, had: Progress) {
        let has = Progress { term: self.consensus.term(), index: self.consensus.last_index() };
        self.stopped = Some(Halt::LostData { member: self.state.member, witness, had, has });
    }
}
