//! What a full disk means for the cluster.
//!
//! A member without room takes entries as long as its log can, and then waits like one whose disk hangs. The others go on. Only if they
//! are no majority does the leader raise NOSPACE, so that the room that is left serves for deletions. It ends that alarm itself.

use std::time::Instant;

use super::{Core, state::NO_SPACE};

impl Core {
    /// The disk has no room for the log's next segment, or for a checkpoint. For the only member, NOSPACE lasts until it is disarmed.
    pub(crate) fn report_full_disk(&mut self, now: Instant) {
        self.lacks_room = true;
        if self.state.members.is_alone() { self.raise_no_space(now, self.state.member) } else { self.share_room(now) }
    }

    /// What this member writes will not be there at its next start, so it counts as one without room for as long as it runs.
    pub(crate) fn report_lost_files(&mut self, now: Instant) {
        self.has_lost_files = true;
        self.report_full_disk(now);
    }

    pub(crate) fn has_lost_files(&self) -> bool {
        self.has_lost_files
    }

    pub(crate) fn report_room(&mut self) {
        self.lacks_room = false;
    }

    pub(crate) fn lacks_room(&self) -> bool {
        self.lacks_room
    }

    /// At each tick, and when a member's disk has become full.
    pub(super) fn share_room(&mut self, now: Instant) {
        if self.state.members.is_alone() {
            return;
        }
        self.note_full_members();
        if !self.consensus.is_leader() {
            return;
        }
        let (own, members) = (self.state.member, &self.state.members);
        let running = members.voters().filter(|id| *id == own || self.is_active(now, *id));
        let (full, with_room): (Vec<u64>, Vec<u64>) = running.partition(|id| self.is_member_full(*id));
        if with_room.len() <= members.voters().count() / 2 {
            return full.into_iter().for_each(|id| self.raise_no_space(now, id));
        }
        let is_raised = |id: &u64| self.state.alarms.contains(&(NO_SPACE, *id)) && !self.state.over_quota.contains(id);
        if let Some(id) = self.were_full.iter().copied().find(is_raised) {
            self.end_no_space(now, id);
        }
        let is_in_sync = |id: &u64| self.consensus.follower(*id).is_some_and(|it| it.matched >= self.state.applied);
        if let Some(next) = with_room.into_iter().find(is_in_sync).filter(|_| self.lacks_room) {
            self.consensus.hand_over_to(next);
        }
    }

    /// On the leader: whether the voters with room are a majority only with this one. The others may not even have their files.
    pub(super) fn is_needed_for_room(&self, now: Instant, member: u64) -> bool {
        let has_room = |id: &u64| (*id == self.state.member || self.is_active(now, *id)) && !self.is_member_full(*id);
        let (leaving, others): (Vec<u64>, Vec<u64>) = self.state.members.voters().partition(|id| *id == member);
        leaving.iter().any(has_room) && others.iter().filter(|id| has_room(id)).count() <= others.len() / 2
    }

    /// Only the alarms of these are ended. Another one may be meant to stay, as that of `migrate --freeze` is.
    fn note_full_members(&mut self) {
        let is_awaited = self.proposals.has(self.space_alarm);
        self.were_full.retain(|id| is_awaited || self.state.alarms.contains(&(NO_SPACE, *id)));
        let full: Vec<u64> = self.state.members.voters().filter(|id| self.is_member_full(*id)).collect();
        self.were_full.extend(full);
    }

    fn is_member_full(&self, id: u64) -> bool {
        if id == self.state.member { self.lacks_room } else { self.peers.lacks_room(id) }
    }
}
