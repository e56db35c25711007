//! When a member campaigns, and when a leader gives way.

use raft::{INVALID_ID, StateRole};
use rand::RngExt;

use super::Consensus;

/// Elections after which a write that has not ended means that the disk hangs.
const HUNG_AFTER: usize = 5;

impl Consensus {
    /// Member ID of the leader; 0 if there is none.
    pub(crate) fn leader(&self) -> u64 {
        let raft = &self.node.raft;
        // A learner never campaigns, so raft lets it remember a leader for ever.
        if raft.election_elapsed >= 2 * self.election_ticks { INVALID_ID } else { raft.leader_id }
    }

    /// Whether the current write has outlasted an election.
    pub(crate) fn is_slow(&self) -> bool {
        self.write_ticks() > self.election_ticks
    }

    pub(crate) fn is_hung(&self) -> bool {
        self.write_ticks() > HUNG_AFTER * self.election_ticks
    }

    pub(crate) fn tick(&mut self) {
        if let Some(writing) = &mut self.writing {
            writing.ticks += 1;
        }
        self.sync_idle_commit();
        if self.is_leader() && self.is_slow() && !self.node.raft.prs().is_singleton() {
            if self.write_ticks() > 2 * self.election_ticks {
                self.step_down();
            } else {
                self.hand_over();
            }
        }
        if self.is_leader() || self.is_written() {
            self.node.raft.set_randomized_election_timeout(self.timeout_ticks);
            if self.node.tick() && !self.is_leader() {
                self.draw_timeout();
            }
        }
    }

    /// The only voter need not wait for a timeout.
    pub(crate) fn campaign_if_alone(&mut self) {
        let raft = &self.node.raft;
        if raft.state == StateRole::Follower && raft.promotable() && raft.prs().is_singleton() && self.is_written() {
            // raft ignores it while a change of members is not applied, and reports no error.
            let _ = self.node.campaign();
        }
    }

    /// Starts to hand the leadership to the voter that has the most entries. Returns false if none is known to run.
    pub(crate) fn hand_over(&mut self) -> bool {
        let raft = &self.node.raft;
        let is_candidate = |id: u64, follower: &raft::Progress| {
            id != raft.id && raft.prs().conf().voters().contains(id) && follower.state == raft::ProgressState::Replicate
        };
        let candidates = raft.prs().iter().filter(|(id, follower)| is_candidate(**id, follower));
        let best = candidates.max_by_key(|(id, follower)| (follower.matched, follower.recent_active, **id));
        let best = raft.lead_transferee.or(best.map(|(id, _)| *id)).filter(|_| self.is_leader());
        best.inspect(|id| self.hand_over_to(*id)).is_some()
    }

    pub(crate) fn hand_over_to(&mut self, id: u64) {
        if self.is_leader() {
            self.node.transfer_leader(id);
        }
    }

    pub(crate) fn step_down(&mut self) {
        if self.is_leader() {
            self.node.raft.become_follower(self.term(), INVALID_ID);
        }
    }

    pub(crate) fn report_unreachable(&mut self, id: u64) {
        self.node.report_unreachable(id);
    }

    /// The leader's process has ended: campaigns after `delay` ticks instead of a whole timeout. If that is wrong, the
    /// other voters refuse the pre-vote.
    pub(crate) fn expect_election(&mut self, delay: usize) {
        if self.node.raft.state == StateRole::Follower && self.node.raft.election_elapsed < self.election_ticks {
            self.node.raft.election_elapsed = self.election_ticks;
            self.timeout_ticks = (self.election_ticks + delay).min(2 * self.election_ticks - 1);
        }
    }

    pub(super) fn draw_timeout(&mut self) {
        self.timeout_ticks = self.random.random_range(self.election_ticks..2 * self.election_ticks);
    }

    fn write_ticks(&self) -> usize {
        self.writing.as_ref().map_or(0, |writing| writing.ticks)
    }

    fn is_written(&self) -> bool {
        self.node.raft.raft_log.persisted == self.last_index() && !self.is_installing() && !self.is_slow()
    }
}
