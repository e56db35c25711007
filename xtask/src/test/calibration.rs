//! The unit of `tests/costs.tsv`: the CPU time of a fixed piece of work on this machine.
//!
//! Changing the work changes the unit, and so every row and the budget.

use std::collections::BTreeMap;
use std::hint::black_box;
use std::time::Duration;

use anyhow::{Context, Result};

/// Linux reports CPU time in hundredths of a second on every architecture that we run on.
const TICK: Duration = Duration::from_millis(10);
const ROUNDS: usize = 3;
/// Tests keep at least two cores busy, and on most machines a core is slower while its neighbour works.
const THREADS: usize = 2;

/// How long one unit of work takes here.
#[derive(Clone, Copy, Debug)]
pub(super) struct Unit(pub(super) Duration);

/// A type of our own, so that the map's code is compiled here, whatever optimisation dependencies have.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Key(String);

impl Unit {
    /// Takes a few seconds.
    pub(super) fn measure() -> Result<Self> {
        let rounds = || (0..ROUNDS).map(|_| time_of_work()).collect::<Result<Vec<_>>>();
        let mut times = Vec::new();
        std::thread::scope(|scope| {
            for thread in [(); THREADS].map(|()| scope.spawn(rounds)) {
                times.extend(thread.join().expect("the work does not panic")?);
            }
            anyhow::Ok(())
        })?;
        times.sort();
        Ok(Self(times[times.len() / 2].max(TICK)))
    }

    pub(super) fn count(self, cpu: Duration) -> f64 {
        cpu.div_duration_f64(self.0)
    }

    pub(super) fn seconds(self, units: f64) -> f64 {
        self.0.as_secs_f64() * units
    }
}

/// Like the tests, it spends three quarters in unoptimised code that allocates, and the rest in the kernel.
fn time_of_work() -> Result<Duration> {
    let before = thread_cpu()?;
    let mut map = BTreeMap::new();
    for number in 0..100_000_u32 {
        map.insert(Key(format!("{:08x}", number.wrapping_mul(2_654_435_761))), number);
    }
    drop(black_box(map));
    for _ in 0..10_000 {
        thread_cpu()?;
    }
    Ok(thread_cpu()? - before)
}

fn thread_cpu() -> Result<Duration> {
    let stat = std::fs::read_to_string("/proc/thread-self/stat").context("read this thread's CPU time")?;
    let (_, after_name) = stat.rsplit_once(") ").context("/proc/thread-self/stat names no command")?;
    // Fields 14 and 15 of the line: in user space, and in the kernel.
    let ticks = after_name.split(' ').skip(11).take(2).map(str::parse::<u32>).sum::<Result<u32, _>>()?;
    Ok(TICK * ticks)
}
