//! The unit of `tests/costs.tsv`: the CPU time of a fixed piece of work on this machine.
//!
//! A core's speed changes with what its neighbours do, by half from one minute to the next on a virtual machine. So the
//! work is timed throughout a run, and each job is measured by the samples of its own time.
//!
//! Changing the work changes the unit, and so every row and the budget.

use std::collections::BTreeMap;
use std::hint::black_box;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nix::time::{ClockId, clock_gettime};

const SAMPLES_PER_UNIT: u32 = 40;
/// Sampling takes about a hundredth of a core.
const PAUSE: Duration = Duration::from_secs(3);
/// A short job is also measured by the samples from before its start.
const FEWEST_SAMPLES: usize = 20;

/// How long one unit of work takes here.
#[derive(Clone, Copy, Debug)]
pub(super) struct Unit(pub(super) Duration);

/// The samples of one run, oldest first. A thread adds more until this is dropped.
pub(super) struct Calibration(Arc<Mutex<Vec<Sample>>>);

struct Sample {
    ended: Instant,
    cpu: Duration,
}

/// A type of our own, so that the map's code is compiled here, whatever optimisation dependencies have.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Key(String);

// === impl Unit ===

impl Unit {
    pub(super) fn count(self, cpu: Duration) -> f64 {
        cpu.div_duration_f64(self.0)
    }

    pub(super) fn seconds(self, units: f64) -> f64 {
        self.0.as_secs_f64() * units
    }
}

// === impl Calibration ===

impl Calibration {
    /// Takes about a second.
    pub(super) fn start() -> Result<Self> {
        let first = (0..FEWEST_SAMPLES).map(|_| Sample::take()).collect::<Result<_>>()?;
        let samples = Arc::new(Mutex::new(first));
        let weak = Arc::downgrade(&samples);
        std::thread::spawn(move || keep_sampling(&weak));
        Ok(Self(samples))
    }

    /// The average from that time until now.
    pub(super) fn since(&self, began: Instant) -> Unit {
        let samples = lock(&self.0);
        let first_since = samples.partition_point(|sample| sample.ended < began);
        let used = &samples[first_since.min(samples.len() - FEWEST_SAMPLES)..];
        let total: Duration = used.iter().map(|sample| sample.cpu).sum();
        Unit((total * SAMPLES_PER_UNIT).div_f64(used.len() as f64))
    }

    pub(super) fn lately(&self) -> Unit {
        self.since(Instant::now())
    }

    /// That of a machine on which a unit always takes a second.
    #[cfg(test)]
    pub(super) fn steady() -> Self {
        let sample = |_| Sample { ended: Instant::now(), cpu: Duration::from_secs(1) / SAMPLES_PER_UNIT };
        Self(Arc::new(Mutex::new((0..FEWEST_SAMPLES).map(sample).collect())))
    }
}

// === impl Sample ===

impl Sample {
    /// Like the tests, it spends three quarters in unoptimised code that allocates, and the rest in the kernel.
    fn take() -> Result<Self> {
        let before = thread_cpu()?;
        let mut map = BTreeMap::new();
        for number in 0..5_000_u32 {
            map.insert(Key(format!("{:08x}", number.wrapping_mul(2_654_435_761))), number);
        }
        drop(black_box(map));
        for _ in 0..500 {
            std::fs::read_to_string("/proc/thread-self/stat").context("read /proc/thread-self/stat")?;
        }
        Ok(Self { cpu: thread_cpu()? - before, ended: Instant::now() })
    }
}

fn keep_sampling(samples: &Weak<Mutex<Vec<Sample>>>) {
    loop {
        std::thread::sleep(PAUSE);
        let Some(samples) = samples.upgrade() else { return };
        match Sample::take() {
            Ok(sample) => lock(&samples).push(sample),
            Err(error) => eprintln!("a sample of this machine's speed is missing: {error:#}"),
        }
    }
}

fn lock(samples: &Mutex<Vec<Sample>>) -> MutexGuard<'_, Vec<Sample>> {
    samples.lock().unwrap_or_else(PoisonError::into_inner)
}

fn thread_cpu() -> Result<Duration> {
    let time = clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).context("read this thread's CPU time")?;
    Ok(time.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_is_measured_by_the_speed_of_its_own_time() {
        let start = Instant::now();
        let at = |second| start + Duration::from_secs(second);
        // The machine runs at half its speed after 100 s.
        let sample =
            |second| Sample { ended: at(second), cpu: Duration::from_millis(if second < 100 { 25 } else { 50 }) };
        let calibration = Calibration(Arc::new(Mutex::new((0..110).map(sample).collect())));
        let millis_since = |second| calibration.since(at(second)).0.as_millis();
        assert_eq!(millis_since(10), 1100);
        assert_eq!(millis_since(90), 1500);
        assert_eq!(millis_since(109), 1500, "one sample is too few");
    }
}
