//! Which part of a stream a request asks for.

use std::ops::RangeInclusive;

use hubble_flows::time;
use prost_types::Timestamp;
use tonic::Status;

pub(super) struct Window {
    pub(super) times: RangeInclusive<i64>,
    /// How many of the recorded items within them.
    pub(super) number: usize,
    /// Whether those are the earliest, and not the latest.
    pub(super) is_first: bool,
    pub(super) follows: bool,
}

impl Window {
    pub(super) fn new(
        number: u64,
        (is_first, follows): (bool, bool),
        (since, until): (Option<Timestamp>, Option<Timestamp>),
    ) -> Result<Self, Status> {
        if is_first && follows {
            return Err(Status::invalid_argument(
                "a request cannot both count from the first flow and follow new ones",
            ));
        }
        let number = match number {
            0 if follows && since.is_none() => 0,
            0 => usize::MAX,
            number => number.try_into().unwrap_or(usize::MAX),
        };
        let times = since.map_or(i64::MIN, time::nanos)..=until.map_or(i64::MAX, time::nanos);
        Ok(Self { times, number, is_first, follows })
    }

    pub(super) fn since(&self) -> Option<i64> {
        Some(*self.times.start()).filter(|since| *since > i64::MIN)
    }

    /// The wanted ones among the items that match, oldest first.
    pub(super) fn choose<T>(&self, matching: impl DoubleEndedIterator<Item = T>) -> Vec<T> {
        if self.is_first {
            return matching.take(self.number).collect();
        }
        let mut latest: Vec<T> = matching.rev().take(self.number).collect();
        latest.reverse();
        latest
    }

    /// Returns when nothing more can come within the times.
    pub(super) fn end(&self) -> impl Future<Output = ()> + use<> {
        let left = u64::try_from(self.times.end().saturating_sub(time::now())).unwrap_or_default();
        let (left, follows) =
            (std::time::Duration::from_nanos(left) + 4 * datapath::events::SLOWEST_POLL, self.follows);
        async move {
            if follows {
                runtime::sleep(left).await;
            }
        }
    }
}
