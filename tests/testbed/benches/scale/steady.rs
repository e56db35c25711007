//! Constant change, with more and more nodes that watch.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use testbed::StoreKind;

use crate::bed::Bed;
use crate::usage::{Usage, memory};
use crate::{is_wanted, percentile};

const WATCHERS: [u32; 6] = [0, 100, 500, 1_000, 2_000, 5_000];
const TIME: Duration = Duration::from_secs(20);
/// If changes take longer, the machine does not carry so many watchers.
const CARRIED: Duration = Duration::from_secs(20);

/// Returns the store's cores for each number of watchers that was carried.
pub(crate) fn run(kind: StoreKind) -> Result<Vec<(u32, f64)>> {
    let wanted: Vec<u32> = WATCHERS.into_iter().filter(|watchers| is_wanted(&format!("{watchers} watchers"))).collect();
    if wanted.is_empty() {
        return Ok(Vec::new());
    }
    let mut bed = Bed::start(kind)?;
    let cores = measure(&mut bed, wanted)?;
    bed.stop().map(|()| cores)
}

fn measure(bed: &mut Bed, wanted: Vec<u32>) -> Result<Vec<(u32, f64)>> {
    let (mut cores, mut watching) = (Vec::new(), 0);
    let progress = Arc::clone(&bed.shared.progress);
    for watchers in wanted {
        let row = format!("{watchers} watchers");
        let entered = bed.runtime.enter();
        for node in &mut bed.nodes[std::mem::replace(&mut watching, watchers as usize)..watchers as usize] {
            node.watch(true, &bed.shared);
            std::thread::sleep(Duration::from_millis(1));
        }
        drop(entered);
        let next = progress.started.load(Relaxed);
        let is_watched = holds_soon(|| bed.nodes.iter().all(|node| node.has_seen(next)));
        let (first, before) = (progress.started.load(Relaxed), Usage::read(bed)?);
        std::thread::sleep(TIME);
        let (starts, after) = (first..progress.started.load(Relaxed), Usage::read(bed)?);
        // The kernel is one more.
        let delays = || starts.clone().map(|turn| progress.delay(turn, watchers + 1)).collect::<Option<Vec<_>>>();
        let mut delays = (is_watched && holds_soon(|| delays().is_some())).then(delays).flatten();
        match &mut delays {
            Some(delays) => {
                bed.figure(&row, "from a pod's start to the last node, p50", percentile(delays, 50), "s", None);
                bed.figure(&row, "from a pod's start to the last node, p99", percentile(delays, 99), "s", Some(1.0));
            }
            None => bed.figure(&row, "not carried: changes take more than", CARRIED.as_secs_f64(), "s", Some(1.0)),
        }
        let seconds = (after.at - before.at).as_secs_f64();
        let [store, operator, agent] = memory(bed)?;
        for (what, value, unit, aim) in [
            ("CPU of the store", (after.store - before.store) / seconds, "cores", None),
            ("CPU of the operator", (after.operator - before.operator) / seconds, "cores", None),
            ("CPU of the agent", (after.agent - before.agent) / seconds, "cores", None),
            ("CPU of the simulation", (after.simulation - before.simulation) / seconds, "cores", None),
            ("memory of the store", store, "MB", None),
            ("memory of the operator", operator, "MB", None),
            ("memory of the agent", agent, "MB", Some(200.0)),
            ("sent by the store", (after.sent - before.sent) / seconds / 1e6, "MB/s", None),
        ] {
            bed.figure(&row, what, value, unit, aim);
        }
        if delays.is_none() {
            break;
        }
        cores.push((watchers, (after.store - before.store) / seconds));
    }
    ensure!(progress.wrong_deletes.load(Relaxed) == 0, "the kernel lost pods that run");
    Ok(cores)
}

fn holds_soon(holds: impl Fn() -> bool) -> bool {
    let began = Instant::now();
    while !holds() {
        if began.elapsed() > CARRIED {
            return false;
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    true
}
