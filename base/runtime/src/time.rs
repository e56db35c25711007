//! The clock for all decisions, and sleeping by it.
//!
//! Cores get their time from here, and chaos tests can change it. Timeouts of network requests use tokio's clock
//! instead, which they do not change.

mod clock_rate;
pub(crate) mod scaled;

use std::time::{Duration, Instant, SystemTime};

use nix::time::ClockId;

use self::scaled::PACE;

/// Sleeps until the given time, or forever if it is `None`. Use it in a `select!` with a core's `poll_timeout`.
pub async fn sleep_until(at: Option<Instant>) {
    match (at, PACE.get()) {
        (Some(at), None) => tokio::time::sleep_until(at.into()).await,
        // Boxed, so that it does not enlarge every future that sleeps.
        (Some(at), Some(pace)) => Box::pin(scaled::sleep_until(pace, at)).await,
        (None, _) => std::future::pending().await,
    }
}

/// Sleeps for the given time.
pub async fn sleep(time: Duration) {
    sleep_until(now().checked_add(time)).await;
}

/// The current time on the clock that [`sleep_until`] uses. Tests can pause it.
pub fn now() -> Instant {
    at_machine_time(real())
}

/// What that clock shows at a time of the machine's clock. Only chaos tests make them differ.
pub fn at_machine_time(time: Instant) -> Instant {
    PACE.get().map_or(time, |pace| pace.borrow().at(time))
}

/// The wall-clock time, for timestamps that others see. It may jump, so nothing sleeps by it.
pub fn wall() -> SystemTime {
    PACE.get().map_or_else(SystemTime::now, |pace| pace.borrow().wall(real(), SystemTime::now()))
}

/// Does some work, and also returns the CPU time that this thread spent on it. Unlike the time that passed, it does not grow when
/// the machine is busy or the work waits for a lock.
pub fn with_cpu_time<T>(work: impl FnOnce() -> T) -> (T, Duration) {
    let spent = || ClockId::CLOCK_THREAD_CPUTIME_ID.now().map(Duration::from).unwrap_or_default();
    let before = spent();
    let result = work();
    (result, spent().saturating_sub(before))
}

/// The machine's clock, which a test may have paused.
fn real() -> Instant {
    tokio::time::Instant::now().into_std()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_costs_no_cpu_time() {
        let wait = Duration::from_millis(50);
        let ((), cost) = with_cpu_time(|| std::thread::sleep(wait));
        assert!(cost > Duration::ZERO && cost < wait / 2, "{cost:?}");
    }
}
