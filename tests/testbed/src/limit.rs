//! Time limits that measure the product and not the machine: time in which tasks waited for a CPU counts less.
//!
//! A mesh that needs 3 s needs 30 s beside a compiler. A fixed limit either fails there, or is so generous that a real delay
//! of ten seconds (a timer, a back-off) passes. The kernel's pressure information tells the two apart.
//!
//! `cargo xtask test` starts only as many tests as the cores can carry, and tells each where to read its own waiting. There a
//! limit is stretched to twice its length at most, and the totals name each wait that has needed that.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

/// Names the file with the pressure on this test alone.
const OWN_PRESSURE: &str = "CAUSEWAY_TEST_PRESSURE";
/// How many times as long as its limit something may take in a test that is scheduled by its load.
const SCHEDULED: u32 = 2;
/// The same where nobody controls the load: in a user's demo, in an emulator, or beside real kubelets.
const UNSCHEDULED: u32 = 12;
/// The shortest and the longest pause between two checks of a condition. In between, a pause is a tenth of the time
/// waited so far, so that checks do not slow down what they wait for.
const PACE: (Duration, Duration) = (Duration::from_millis(20), Duration::from_secs(1));

/// A time limit that has started.
#[derive(Debug, Clone, Copy)]
pub struct TimeLimit {
    within: Duration,
    started: Instant,
    stalled: Option<Duration>,
}

// === impl TimeLimit ===

impl TimeLimit {
    /// Starts now.
    pub fn new(within: Duration) -> Self {
        Self { within, started: Instant::now(), stalled: stalled() }
    }

    /// Since its start.
    pub fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    /// Whether time is up.
    pub fn is_over(&self) -> bool {
        let elapsed = self.elapsed();
        if elapsed <= self.within {
            return false;
        }
        let stalled = self.stalled.zip(stalled()).map(|(from, to)| to.saturating_sub(from));
        is_over(self.within, elapsed, stalled, if is_scheduled() { SCHEDULED } else { UNSCHEDULED })
    }

    /// Waits until a condition holds.
    ///
    /// # Errors
    ///
    /// When it does not hold in time, with what it said last.
    pub fn wait<T>(&self, what: &str, mut look: impl FnMut() -> Result<T>) -> Result<T> {
        let waits = Instant::now();
        let mut has_failed_once = false;
        loop {
            match look() {
                Ok(found) => {
                    if is_scheduled() && has_failed_once && self.elapsed() > self.within {
                        eprintln!("LATE {what}: {:.1?}, and its limit is {:?}", self.elapsed(), self.within);
                    }
                    return Ok(found);
                }
                Err(error) if self.is_over() => {
                    let (took, within) = (self.elapsed().as_secs_f64(), self.within.as_secs_f64());
                    return Err(error).with_context(|| format!("{what}: not within {within} s (waited {took:.0} s)"));
                }
                Err(_) => std::thread::sleep((waits.elapsed() / 10).clamp(PACE.0, PACE.1)),
            }
            has_failed_once = true;
        }
    }
}

fn is_over(within: Duration, elapsed: Duration, stalled: Option<Duration>, stretch: u32) -> bool {
    // Where the kernel does not say how busy it is, half of the stretch is granted.
    let excused = stalled.unwrap_or(within * (stretch - 1) / 2);
    elapsed.saturating_sub(excused) > within || elapsed > within * stretch
}

fn is_scheduled() -> bool {
    std::env::var_os(OWN_PRESSURE).is_some()
}

/// For how long the tasks of this test, or else of the machine, have waited for a CPU so far.
fn stalled() -> Option<Duration> {
    let file = std::env::var_os(OWN_PRESSURE).unwrap_or_else(|| "/proc/pressure/cpu".into());
    let text = fs::read_to_string(file).ok()?;
    let total = text.lines().find(|line| line.starts_with("some "))?.rsplit_once("total=")?.1;
    total.parse().ok().map(Duration::from_micros)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_time_with_a_free_cpu_counts() {
        for (elapsed, stalled, over) in [
            (11, Some(0), true),
            (11, Some(2), false),
            (60, Some(55), false),
            (121, Some(121), true),
            (64, None, false),
            (66, None, true),
        ] {
            assert_eq!(ten_seconds_are_over(elapsed, stalled, UNSCHEDULED), over, "{elapsed} {stalled:?}");
        }
    }

    #[test]
    fn in_the_suite_no_load_excuses_more_than_twice_the_limit() {
        assert!(!ten_seconds_are_over(19, Some(19), SCHEDULED));
        assert!(ten_seconds_are_over(21, Some(21), SCHEDULED));
    }

    fn ten_seconds_are_over(elapsed: u64, stalled: Option<u64>, stretch: u32) -> bool {
        let seconds = Duration::from_secs;
        is_over(seconds(10), seconds(elapsed), stalled.map(seconds), stretch)
    }
}
