//! Disks come back from a copy, or empty, on any number of machines. raft promises nothing then: acknowledged writes may be lost, and the
//! quorum too. But no member may panic, and those that go on must have one history.

use std::collections::BTreeSet;

use rand::RngExt;

use super::{
    machine::Machine,
    world::{Event, Phase, Time, Verdict, World},
};
use crate::disk::fake::FaultyFiles;

const STORM: Time = 15_000;
/// Longer than any fault, lease and call.
const CALM: Time = 25_000;

impl World {
    pub(super) fn run_with_old_disks(&mut self) -> Verdict {
        self.has_old_disks = true;
        let founders = [3, 3, 3, 5][self.random.random_range(0..4)];
        self.found(founders);
        self.after(0, Event::Client);
        self.run_until("set-up ends", 20_000, |world| world.clients.is_set_up())?;
        self.phase = Phase::Storm;
        self.after(500, Event::Fault);
        self.run_for(STORM)?;
        self.heal();
        self.run_for(CALM)?;
        let states = |world: &Self| {
            let serving = world.machines.iter().filter(|machine| machine.has_leader());
            serving.filter_map(Machine::fingerprint).collect::<BTreeSet<_>>()
        };
        let agreed = self.run_until("members agree", 5_000, |world| states(world).len() <= 1);
        agreed.map_err(|failure| format!("one-history: {:#?}\n{failure}", states(self)))
    }

    /// Takes a disk snapshot, or puts one back. Returns what has happened.
    pub(super) fn swap_disk(&mut self, at: usize, down_for: Time) -> &'static str {
        let (files, what) = match self.machines[at].image.take() {
            Some(image) => (image, "gets its older disk back"),
            None if self.random.random_ratio(1, 4) => (FaultyFiles::new(self.random.random()), "gets an empty disk"),
            None => {
                self.machines[at].image = Some(self.machines[at].files.image());
                // The copy gets old while another member misses the same writes.
                let other = self.pick(false);
                self.stop(other, false, 3_000 + down_for);
                return "has its disk copied, and one is killed for 3 s more";
            }
        };
        // A member that ran on would remember what this one had.
        for other in 0..self.machines.len() {
            if other == at || self.random.random_ratio(9, 10) {
                let time = self.random.random_range(0..300) + if self.random.random_ratio(1, 3) { 3_000 } else { 0 };
                self.stop(other, true, time);
            }
        }
        self.machines[at].files = files;
        self.quiet_until = self.now + 4_000;
        what
    }
}
