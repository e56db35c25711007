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

    pub(crate) fn report_room(&mut self) {
        self.lacks_room = false;
    }

    pub(crate) fn lacks_room(&self) -> bool {
        self.lacks_room
    }

    /// At each tick, and when a member's disk has become full.
    pub(super) fn share_room(&mut self, now: Instant) {
        if !self.consensus.is_leader() || self.state.members.is_alone() {
            return;
        }
        let (own, members) = (self.state.member, &self.state.members);
        let lacks_room = |id: &u64| if *id == own { self.lacks_room } else { self.peers.lacks_room(*id) };
        let running = members.voters().filter(|id| *id == own || self.is_active(now, *id));
        let (full, with_room): (Vec<u64>, Vec<u64>) = running.partition(lacks_room);
        if with_room.len() <= members.voters().count() / 2 {
            return full.into_iter().for_each(|id| self.raise_no_space(now, id));
        }
        // 0.3.0 does not tell whether it has room, and raises the alarm itself.
        let is_for_disk =
            |id: &u64| members.get(*id).is_some() && !self.state.over_quota.contains(id) && !self.runs_0_3(*id);
        let raised =
            self.state.alarms.iter().filter(|(kind, _)| *kind == NO_SPACE).map(|(_, id)| *id).find(is_for_disk);
        if let Some(id) = raised {
            self.end_no_space(now, id);
        }
        let is_in_sync = |id: &u64| self.consensus.follower(*id).is_some_and(|it| it.matched >= self.state.applied);
        if let Some(next) = with_room.into_iter().find(is_in_sync).filter(|_| self.lacks_room) {
            self.consensus.hand_over_to(next);
        }
    }
}
