//! Time limits that measure the product and not the machine: time in which tasks waited for a CPU counts less.
//!
//! A mesh that needs 3 s needs 30 s beside a compiler. A fixed limit either fails there, or is so generous that a real delay
//! of ten seconds (a timer, a back-off) passes. The kernel's pressure information tells the two apart.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

/// How much longer than its limit something may take on the busiest machine.
const MOST: u32 = 12;
/// The same where the kernel does not say how busy it is.
const UNKNOWN: u32 = 6;
/// The shortest and the longest pause between two checks of a condition. In between, a pause is a tenth of the time
/// waited so far, so that checks do not slow down what they wait for.
const PACE: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(250));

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
        elapsed > self.within
            && is_over(self.within, elapsed, self.stalled.zip(stalled()).map(|(from, to)| to.saturating_sub(from)))
    }

    /// Waits until a condition holds.
    ///
    /// # Errors
    ///
    /// When it does not hold in time, with what it said last.
    pub fn wait<T>(&self, what: &str, mut look: impl FnMut() -> Result<T>) -> Result<T> {
        let waits = Instant::now();
        loop {
            match look() {
                Ok(found) => return Ok(found),
                Err(error) if self.is_over() => {
                    let (took, within) = (self.elapsed().as_secs_f64(), self.within.as_secs_f64());
                    return Err(error).with_context(|| format!("{what}: not within {within} s (waited {took:.0} s)"));
                }
                Err(_) => std::thread::sleep((waits.elapsed() / 10).clamp(PACE.0, PACE.1)),
            }
        }
    }
}

fn is_over(within: Duration, elapsed: Duration, stalled: Option<Duration>) -> bool {
    match stalled {
        Some(stalled) => elapsed.saturating_sub(stalled) > within || elapsed > within * MOST,
        None => elapsed > within * UNKNOWN,
    }
}

/// For how long, since the machine's start, tasks have waited for a CPU.
fn stalled() -> Option<Duration> {
    let text = fs::read_to_string("/proc/pressure/cpu").ok()?;
    let total = text.lines().find(|line| line.starts_with("some "))?.rsplit_once("total=")?.1;
    total.parse().ok().map(Duration::from_micros)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_time_with_a_free_cpu_counts() {
        let seconds = Duration::from_secs;
        for (elapsed, stalled, over) in [
            (11, Some(0), true),
            (11, Some(2), false),
            (60, Some(55), false),
            (121, Some(121), true),
            (59, None, false),
            (61, None, true),
        ] {
            assert_eq!(is_over(seconds(10), seconds(elapsed), stalled.map(seconds)), over, "{elapsed} {stalled:?}");
        }
    }
}
