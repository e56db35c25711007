//! Times as nanoseconds since 1970, which are compared and stored more easily than the two numbers of a message.

use std::time::{SystemTime, UNIX_EPOCH};

use prost_types::Timestamp;

pub const SECOND: i64 = 1_000_000_000;

/// The time of day.
pub fn now() -> i64 {
    of_system(runtime::wall())
}

pub fn of_system(time: SystemTime) -> i64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_nanos().try_into().unwrap_or(i64::MAX))
}

/// Times beyond the years 1678 to 2262 become the nearest one within them.
pub fn nanos(time: Timestamp) -> i64 {
    time.seconds.saturating_mul(SECOND).saturating_add(time.nanos.into())
}

pub fn stamp(nanos: i64) -> Timestamp {
    Timestamp { seconds: nanos.div_euclid(SECOND), nanos: nanos.rem_euclid(SECOND) as i32 }
}
