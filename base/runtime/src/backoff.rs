//! Delays between retries.

use std::time::Duration;

/// Exponential backoff: delays double from `min` to `max`. The caller supplies the randomness.
#[derive(Debug, Clone)]
pub struct Backoff {
    min: Duration,
    max: Duration,
    failures: u32,
}

// === impl Backoff ===

impl Backoff {
    /// Creates a backoff that has counted no failures.
    pub const fn new(min: Duration, max: Duration) -> Self {
        Self { min, max, failures: 0 }
    }

    /// The delay after the given number of failures, for callers that count failures themselves. Without jitter.
    pub fn after(&self, failures: u32) -> Duration {
        let doublings = failures.saturating_sub(1);
        self.min.saturating_mul(1u32.checked_shl(doublings).unwrap_or(u32::MAX)).min(self.max)
    }

    /// Counts a failure and returns the next delay: between half and all of the doubled value. `jitter` is in 0.0..1.0.
    pub fn next(&mut self, jitter: f64) -> Duration {
        self.failures = self.failures.saturating_add(1);
        self.after(self.failures).mul_f64(0.5 + jitter.clamp(0.0, 1.0) / 2.0)
    }

    /// Forgets all failures after a success.
    pub fn reset(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_to_the_bound_and_start_again() {
        let mut backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(3));
        let delays: Vec<u128> = (0..3).map(|_| backoff.next(1.0).as_millis()).collect();
        assert_eq!(delays, [50, 100, 200]);
        for _ in 0..100 {
            backoff.next(1.0);
        }
        assert_eq!(backoff.next(1.0), Duration::from_secs(3));
        assert_eq!(backoff.next(0.0), Duration::from_millis(1500));
        backoff.reset();
        assert_eq!(backoff.next(0.0).as_millis(), 25);
    }

    #[test]
    fn the_bound_holds_for_any_number_of_failures() {
        let backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));
        let waits = [0, 1, 2, 6, 7, 32, 33, u32::MAX].map(|failures| backoff.after(failures).as_millis());
        assert_eq!(waits, [20, 20, 40, 640, 1000, 1000, 1000, 1000]);
    }
}
