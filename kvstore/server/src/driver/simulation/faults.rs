//! What goes wrong. Faults overlap freely, so at times there is no quorum; only disks are lost one at a time, except in [`old_disks`](super::old_disks).

use rand::RngExt;

use super::{
    machine::Machine,
    world::{Event, Phase, Verdict, World},
};
use crate::disk::fake::FaultyFiles;

impl World {
    pub(super) fn strike(&mut self) -> Verdict {
        if self.phase != Phase::Storm {
            return Ok(());
        }
        let (at, other, time) = (self.pick(true), self.pick(false), self.random.random_range(100..5_000));
        let (kind, until, small) = (self.random.random_range(0..14), self.now + time, self.random.random_range(0..12));
        let swaps_disk = self.has_old_disks && (kind >= 12 || self.random.random());
        let at = self.machines.iter().position(|machine| swaps_disk && machine.image.is_some()).unwrap_or(at);
        let machine = &mut self.machines[at];
        let what = match kind {
            _ if swaps_disk => self.swap_disk(at, time),
            0 | 1 => {
                self.stop(at, kind == 0, time);
                if kind == 0 { "loses power" } else { "is killed" }
            }
            2 => {
                machine.files.cut_power_after(small);
                "will lose power in a write"
            }
            3 | 4 => {
                machine.paused_until = until;
                "is paused"
            }
            5 => {
                machine.disk_hangs_until = until + time;
                "has a disk that hangs twice as long"
            }
            6 => {
                machine.files.leave_room(small * 1_000);
                "has a full disk until the next fault"
            }
            7 | 8 => {
                self.network
                    .cuts
                    .extend((0..self.machines.len()).flat_map(|it| [((at, it), until), ((it, at), until)]));
                "is cut off"
            }
            9 => {
                self.network.cuts.insert(if small < 6 { (at, other) } else { (other, at) }, until);
                "is cut from one other, one way"
            }
            10 => {
                self.network.bad_until = until;
                "and all others have a bad network"
            }
            11 => {
                (0..self.machines.len()).for_each(|at| self.stop(at, true, time / 5));
                "and all others lose power for a fifth"
            }
            _ if !self.clients.is_membership_stable() => "is left alone",
            12 if self.can_wipe(at) => {
                self.stop(at, true, time);
                let files = FaultyFiles::new(self.random.random());
                let machine = &mut self.machines[at];
                (machine.files, machine.is_wiped, machine.is_gone) = (files, true, true);
                self.plan_removal(at);
                self.plan_new_member();
                "loses its disk"
            }
            _ => {
                self.plan_new_member();
                self.plan_removal(at);
                "is to be replaced"
            }
        };
        self.tell(format!("m{} {what} ({time} ms)", self.machines[at].id));
        if kind != 6 {
            self.machines.iter().for_each(|machine| machine.files.leave_room(1 << 30));
        }
        let pause = self.random.random_range(200..2_500).max(self.quiet_until.saturating_sub(self.now));
        self.after(pause, Event::Fault);
        Ok(())
    }

    pub(super) fn heal(&mut self) {
        self.phase = Phase::Calm;
        self.network = Default::default();
        self.machines.iter().for_each(|machine| machine.files.leave_room(1 << 30));
        self.tell("no more faults".to_owned());
    }

    /// A machine that is a member; with `prefers_leader` it is the leader half of the time.
    pub(super) fn pick(&mut self, prefers_leader: bool) -> usize {
        let members: Vec<usize> = (0..self.machines.len()).filter(|at| !self.machines[*at].is_gone).collect();
        let leader =
            members.iter().find(|at| self.machines[**at].leads()).filter(|_| prefers_leader && self.random.random());
        leader.copied().unwrap_or_else(|| members[self.random.random_range(0..members.len())])
    }

    /// A founder would start over under its old ID. A member that has never heard of it could not tell.
    ///
    /// raft counts a promoted member only where the promotion is known to be committed. Until all know it, the others
    /// may still need both of two voters, and a lost disk is a lost quorum.
    fn can_wipe(&self, at: usize) -> bool {
        let (victim, mut members) = (&self.machines[at], self.machines.iter().filter(|machine| !machine.is_gone));
        let has_three_voters = |machine: &Machine| machine.voters().is_some_and(|voters| voters.len() >= 3);
        victim.is_founder()
            && members.all(|it| it.knows(victim.id) && has_three_voters(it) && it.disk_hangs_until < self.now)
    }
}
