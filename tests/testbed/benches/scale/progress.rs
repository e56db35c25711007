//! How far each change has come. Pods are named by their [turn](Pod::turn).

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use crate::content::{LAST_POD, NODES, PODS, Pod};

pub(crate) struct Progress {
    began: Instant,
    /// The next pod to start, and the next to end.
    pub(crate) started: AtomicU32,
    pub(crate) ended: AtomicU32,
    /// The real node's kernel has all starts before this one, and all ends before that one.
    pub(crate) started_in_kernel: AtomicU32,
    pub(crate) ended_in_kernel: AtomicU32,
    /// How often a reader or the kernel lost a pod that runs, or a reader a node or an identity.
    pub(crate) wrong_deletes: AtomicU32,
    starts: Vec<Start>,
}

/// Times are microseconds since the benchmark began.
#[derive(Default)]
struct Start {
    at: AtomicU64,
    arrivals: AtomicU32,
    last_arrival: AtomicU64,
}

impl Progress {
    pub(crate) fn new() -> Self {
        Self {
            began: Instant::now(),
            started: (NODES * PODS).into(),
            ended: 0.into(),
            started_in_kernel: (NODES * PODS).into(),
            ended_in_kernel: 0.into(),
            wrong_deletes: 0.into(),
            starts: (0..NODES * LAST_POD).map(|_| Start::default()).collect(),
        }
    }

    pub(crate) fn now(&self) -> u64 {
        self.began.elapsed().as_micros() as u64
    }

    pub(crate) fn start(&self) -> u32 {
        let turn = self.started.fetch_add(1, Relaxed);
        self.starts[turn as usize].at.store(self.now(), Relaxed);
        turn
    }

    /// At a simulated node, or in the kernel.
    pub(crate) fn arrived(&self, turn: u32, now: u64) {
        let start = &self.starts[turn as usize];
        start.arrivals.fetch_add(1, Relaxed);
        start.last_arrival.fetch_max(now, Relaxed);
    }

    /// The time until the last arrival; `None` while there are fewer.
    pub(crate) fn delay(&self, turn: u32, arrivals: u32) -> Option<Duration> {
        let start = &self.starts[turn as usize];
        let micros = start.last_arrival.load(Relaxed).saturating_sub(start.at.load(Relaxed));
        (start.arrivals.load(Relaxed) >= arrivals).then(|| Duration::from_micros(micros))
    }

    pub(crate) fn missed(&self, pod: Pod) {
        if pod.turn().is_none_or(|turn| turn >= self.ended.load(Relaxed)) {
            self.wrong_deletes.fetch_add(1, Relaxed);
        }
    }
}
