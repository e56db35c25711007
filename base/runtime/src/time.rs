//! The clock for all decisions, and sleeping by it.
//!
//! Cores get their time from here, and chaos tests can change it. Timeouts of network requests use tokio's clock
//! instead, which they do not change.

#[cfg(any(test, feature = "chaos"))]
mod clock_rate;
#[cfg(feature = "chaos")]
pub(crate) mod scaled;

use std::time::{Duration, Instant, SystemTime};

#[cfg(not(feature = "chaos"))]
mod edge {
    use super::{Duration, Instant, SystemTime};

    pub(super) async fn sleep_until(at: Instant) {
        tokio::time::sleep_until(at.into()).await;
    }

    pub(super) fn now() -> Instant {
        tokio::time::Instant::now().into_std()
    }

    pub(super) fn wall() -> SystemTime {
        SystemTime::now()
    }

    pub(super) async fn sleep(time: Duration) {
        tokio::time::sleep(time).await;
    }
}
#[cfg(feature = "chaos")]
use scaled as edge;

/// Sleeps until the given time, or forever if it is `None`. Use it in a `select!` with a core's `poll_timeout`.
pub async fn sleep_until(at: Option<Instant>) {
    match at {
        Some(at) => edge::sleep_until(at).await,
        None => std::future::pending().await,
    }
}

/// Sleeps for the given time.
pub async fn sleep(time: Duration) {
    edge::sleep(time).await;
}

/// The current time on the clock that [`sleep_until`] uses. Tests can pause it.
pub fn now() -> Instant {
    edge::now()
}

/// The wall-clock time, for timestamps that others see. It may jump, so nothing sleeps by it.
pub fn wall() -> SystemTime {
    edge::wall()
}
