//! Notices within seconds that a store does not answer, by sending it small reads.
//!
//! Without them, a store that disappears without closing its connection is noticed only when the connection times out, which
//! takes most of a minute.

use std::time::{Duration, Instant};

use kvstore::{Backend, Range};

use crate::Gate;
use crate::task::Task;

/// The time within which a silent store must be noticed is divided into this many steps: pauses, and waits for an answer.
const STEPS: u32 = 5;

/// How many probes in a row must fail. One may fail because our own process was stopped for a moment.
const MISSED: u32 = 2;

pub(super) struct LivenessProbe {
    store: Gate,
    /// The pause before a probe, and its time-out; zero: no probes.
    every: Duration,
    question: Option<Task<bool>>,
    answered: Instant,
    missed: u32,
}

// === impl LivenessProbe ===

impl LivenessProbe {
    /// `within`: the time within which a silent store must be noticed; zero: no probes are sent.
    pub(super) fn new(store: Gate, within: Duration) -> Self {
        Self { store, every: within / STEPS, question: None, answered: runtime::now(), missed: 0 }
    }

    /// Sends the next probe; returns after its answer or time-out. Cancel safe.
    pub(super) async fn run(&mut self) {
        if self.every.is_zero() {
            return std::future::pending().await;
        }
        let (store, every) = (&self.store, self.every);
        let question = self.question.get_or_insert_with(|| Box::pin(ask(store.clone(), every)));
        let answers = question.await;
        self.question = None;
        if answers {
            (self.answered, self.missed) = (runtime::now(), 0);
        } else {
            self.missed += 1;
        }
    }

    /// When the store answered last, if it no longer does.
    pub(super) fn lost(&self) -> Option<Instant> {
        (self.missed >= MISSED).then_some(self.answered)
    }
}

/// Waits, sends a probe, and returns whether an answer came in time.
async fn ask(store: Gate, every: Duration) -> bool {
    runtime::sleep(every).await;
    let answer = tokio::time::timeout(every, store.range(Range::key(wire::heartbeat::KEY))).await;
    // A refusal is an answer too.
    answer.is_ok_and(|answer| answer.err().is_none_or(|error| !error.is_retryable()))
}
