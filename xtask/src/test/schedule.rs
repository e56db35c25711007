//! Decides which job starts next. Jobs that mostly wait overlap; jobs that compute do not, so that time limits in tests
//! measure the product and not the queue for a CPU.

use super::calibration::Unit;
use super::costs::Cost;

/// No job starts while tests have lately waited for a CPU for more than this share of the time. Recorded loads are
/// averages, and know nothing of what else the machine does.
const MOST_STALL: f64 = 0.5;

/// Jobs start while their loads add up to this share of the cores. The rest absorbs their bursts, or goes to a build.
const SHARE: f64 = 0.8;

/// What a job is expected to take on this machine.
#[derive(Clone, Copy, Debug)]
pub(super) struct Demand {
    /// The cores that it uses on average.
    load: f64,
    pub(super) seconds: f64,
    /// No other test may run beside it.
    is_alone: bool,
}

/// What may run at one time.
#[derive(Clone, Copy)]
pub(super) struct Room {
    pub(super) cores: f64,
    pub(super) jobs: usize,
}

impl Demand {
    /// A job without a recorded cost is taken to keep a core busy for a minute.
    pub(super) fn new(cost: Option<Cost>, unit: Unit, is_alone: bool) -> Self {
        let Some(cost) = cost else { return Self { load: SHARE, seconds: 60.0, is_alone } };
        let busy = unit.seconds(cost.cpu).max(0.01);
        let seconds = busy + cost.idle_secs;
        // Each core may have one job that only computes.
        Self { load: (busy / seconds).min(SHARE), seconds, is_alone }
    }
}

/// The index of the waiting job that should start now: the longest one that fits.
pub(super) fn next(waiting: &[Demand], running: &[Demand], room: Room, stall: f64) -> Option<usize> {
    let longest = |is_eligible: &dyn Fn(&Demand) -> bool| {
        let eligible = waiting.iter().enumerate().filter(|(_, job)| is_eligible(job));
        eligible.max_by(|(_, a), (_, b)| a.seconds.total_cmp(&b.seconds)).map(|(index, _)| index)
    };
    if running.is_empty() {
        // Those that run alone come first: a build in the background then uses the cores that they leave.
        return longest(&|job| job.is_alone).or_else(|| longest(&|_| true));
    }
    if running.len() >= room.jobs || stall > MOST_STALL || running.iter().any(|job| job.is_alone) {
        return None;
    }
    let free = room.cores * SHARE - running.iter().map(|job| job.load).sum::<f64>();
    longest(&|job| !job.is_alone && job.load <= free)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const ROOM: Room = Room { cores: 2.0, jobs: 8 };

    fn job(cpu: f64, idle_secs: f64) -> Demand {
        Demand::new(Some(Cost { cpu, idle_secs }), Unit(Duration::from_secs(1)), false)
    }

    /// How many of the jobs run at once on an idle machine.
    fn at_once(mut waiting: Vec<Demand>, room: Room) -> usize {
        let mut running = Vec::new();
        while let Some(index) = next(&waiting, &running, room, 0.0) {
            running.push(waiting.remove(index));
        }
        running.len()
    }

    #[test]
    fn jobs_that_wait_overlap_and_those_that_compute_get_a_core_each() {
        assert_eq!(at_once(vec![job(30.0, 70.0); 20], ROOM), 5);
        assert_eq!(at_once(vec![job(100.0, 0.0); 20], ROOM), 2);
        assert_eq!(at_once(vec![job(1.0, 99.0); 20], ROOM), 8);
        assert_eq!(at_once(vec![job(1.0, 99.0); 20], Room { jobs: 1, ..ROOM }), 1);
    }

    #[test]
    fn a_faster_machine_overlaps_more() {
        let fast = Demand::new(Some(Cost { cpu: 60.0, idle_secs: 40.0 }), Unit(Duration::from_millis(400)), false);
        assert_eq!(at_once(vec![job(60.0, 40.0); 20], ROOM), 2);
        assert_eq!(at_once(vec![fast; 20], ROOM), 4);
    }

    #[test]
    fn the_longest_job_that_fits_is_next() {
        let waiting = [job(1.0, 9.0), job(300.0, 0.0), job(20.0, 80.0)];
        assert_eq!(next(&waiting, &[], ROOM, 0.0), Some(1));
        assert_eq!(next(&waiting, &[job(9.0, 0.0), job(5.0, 5.0)], ROOM, 0.0), Some(2));
    }

    #[test]
    fn a_busy_machine_gets_no_further_job_but_always_one() {
        assert_eq!(next(&[job(1.0, 9.0)], &[job(1.0, 9.0)], ROOM, 0.9), None);
        assert_eq!(next(&[job(1.0, 9.0)], &[], ROOM, 0.9), Some(0));
    }

    #[test]
    fn a_job_that_runs_alone_meets_no_other() {
        let alone = Demand { is_alone: true, ..job(1.0, 9.0) };
        assert_eq!(next(&[job(50.0, 50.0), alone], &[], ROOM, 0.0), Some(1));
        assert_eq!(next(&[job(1.0, 9.0)], &[alone], ROOM, 0.0), None);
        assert_eq!(next(&[alone], &[job(1.0, 9.0)], ROOM, 0.0), None);
    }
}
