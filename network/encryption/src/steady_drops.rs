//! Notices that packets keep being dropped for being clear. A few are normal while nodes come and go.
//!
//! Many ways of a network end in such drops, and the agent can foresee only some of them.

use std::time::{Duration, Instant};

/// How long drops must go on, and the pause that ends them.
const SPAN: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct SteadyDrops {
    /// `None` before the first reading.
    total: Option<u64>,
    run: Option<Run>,
}

struct Run {
    first: Instant,
    last: Instant,
}

impl SteadyDrops {
    pub(crate) fn read(&mut self, total: u64, now: Instant) {
        self.run.take_if(|run| now - run.last > SPAN);
        if self.total.replace(total).is_some_and(|before| total > before) {
            self.run.get_or_insert(Run { first: now, last: now }).last = now;
        }
    }

    pub(crate) fn go_on(&self) -> bool {
        self.run.as_ref().is_some_and(|run| run.last - run.first >= SPAN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_is_not_steady_and_a_trickle_is() {
        let (mut drops, start) = (SteadyDrops::default(), Instant::now());
        let mut at = |seconds, total| {
            drops.read(total, start + Duration::from_secs(seconds));
            drops.go_on()
        };
        assert!(!at(0, 500) && !at(2, 900) && !at(62, 900));
        assert!(!at(100, 901) && !at(130, 902) && at(160, 903) && at(220, 903));
        assert!(!at(222, 903));
    }
}
