//! Starts and ends pods at an even rate, and looks for them in the real node's kernel.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use statedb::Writer;
use tables::Export;
use testbed::Ipcache;

use crate::content::Pod;
use crate::progress::Progress;

/// Per second: half of them starts, half ends.
const CHANGES: u32 = 300;
/// Running pods that are looked up in each round, in case they were deleted.
const SAMPLES: usize = 20;

pub(crate) struct Churn(Arc<AtomicBool>, Option<JoinHandle<()>>);

impl Churn {
    /// `exports`: those of each node.
    pub(crate) fn start(exports: Vec<Writer<Export>>, kernel: Ipcache, progress: Arc<Progress>) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        Self(stop, Some(std::thread::spawn(move || run(&exports, &kernel, &progress, &stopped))))
    }
}

impl Drop for Churn {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
        self.1.take().map(JoinHandle::join);
    }
}

fn run(exports: &[Writer<Export>], kernel: &Ipcache, progress: &Progress, stop: &AtomicBool) {
    let (began, mut changes) = (Instant::now(), 0);
    let (mut starting, mut ending) = (BTreeSet::new(), BTreeSet::new());
    let has = |turn: u32| kernel.identity(Pod::at(turn).ip()) == Some(Pod::at(turn).identity().get());
    while !stop.load(Relaxed) {
        while Duration::from_secs(changes) / CHANGES <= began.elapsed() {
            let is_start = changes % 2 == 0;
            let turn = if is_start { progress.start() } else { progress.ended.fetch_add(1, Relaxed) };
            exports[Pod::at(turn).node as usize].write(|txn| {
                for row in Pod::at(turn).leased_keys() {
                    match is_start {
                        true => drop(txn.upsert(row)),
                        false => drop(txn.delete(&row.key)),
                    }
                }
            });
            if is_start { &mut starting } else { &mut ending }.insert(turn);
            changes += 1;
        }
        for turn in starting.extract_if(.., |turn| has(*turn)) {
            progress.arrived(turn, progress.now());
        }
        ending.retain(|turn| kernel.identity(Pod::at(*turn).ip()).is_some());
        let (started, ended) = (progress.started.load(Relaxed), progress.ended.load(Relaxed));
        let running = ended..starting.first().copied().unwrap_or(started);
        progress.started_in_kernel.store(running.end, Relaxed);
        progress.ended_in_kernel.store(ending.first().copied().unwrap_or(ended), Relaxed);
        let samples = std::iter::repeat_with(|| rand::random_range(running.clone())).take(SAMPLES);
        samples.filter(|turn| !has(*turn)).for_each(|turn| progress.missed(Pod::at(turn)));
        // Less often during an outage, when thousands wait.
        std::thread::sleep(Duration::from_micros(2_000 + 20 * (starting.len() + ending.len()) as u64));
    }
}
