//! Clocks that jump.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::lease::lease_of;
use crate::clock::{self, Clock};
use crate::consistency;
use crate::run::Run;

/// The cluster whose clocks jump.
const CLUSTER: &str = "east";
/// By how much, in seconds.
const HOUR: i64 = 3600;
/// The speed of the clock between the jumps, so that leases and the heartbeat are renewed.
const SCALE: u32 = 60;
/// The wait after each jump: six minutes of scaled time.
const SETTLES: Duration = Duration::from_secs(6);

/// The wall clock jumps ahead and back by an hour, then the monotonic clock jumps ahead.
pub(crate) fn jumped(run: &mut Run) -> Result<()> {
    let clock = Clock::start(&mut run.demo.mesh, &[CLUSTER])?;
    run.evidence(format!("operator and agents of {CLUSTER} use a scaled clock"));
    clock.set(&format!("scale={SCALE}"))?;
    let scaled_since = Instant::now();
    std::thread::sleep(SETTLES / 2);
    let (keys, leases) = (consistency::keys(&run.demo)?, leases(run)?);
    for (what, words, off) in [
        ("the wall clock jumps ahead", format!("wall={HOUR}"), HOUR),
        ("the wall clock jumps back", format!("wall=-{HOUR}"), -HOUR),
        ("the monotonic clock jumps ahead", format!("ahead={HOUR}"), 0),
    ] {
        run.inject(format!("{what}: {words}"));
        clock.set(&format!("scale={SCALE} {words}"))?;
        std::thread::sleep(SETTLES);
        let shown = off_by(run)?;
        let gained_by_scale = i64::try_from((scaled_since.elapsed() * (SCALE - 1)).as_secs())?;
        let expected = off + gained_by_scale;
        ensure!((shown - expected).abs() < HOUR / 2, "the heartbeat is off by {shown} s, not about {expected} s");
        run.evidence(format!("the heartbeat is off by {shown} s"));
        let now = consistency::keys(&run.demo)?;
        let lost: Vec<_> = keys.difference(&now).take(3).collect();
        ensure!(lost.is_empty(), "keys are gone: {lost:?}");
        let now = self::leases(run)?;
        ensure!(now == leases, "leases {leases:x?} before, {now:x?} after");
    }
    run.passed("every key and every lease is kept", format!("{} keys, leases {leases:x?}", keys.len()));
    clock.set("")?;
    clock::reset(&mut run.demo.mesh)?;
    run.repaired("operator and agents use the machine's clock again");
    Ok(())
}

/// By how many seconds the heartbeat differs from the time.
fn off_by(run: &Run) -> Result<i64> {
    let text = run.demo.mesh.stores[CLUSTER].etcdctl(&["get", "cilium/.heartbeat", "--print-value-only"])?;
    let said: jiff::Timestamp = text.trim().parse().with_context(|| format!("the heartbeat says {text:?}"))?;
    Ok(said.as_second() - jiff::Timestamp::now().as_second())
}

/// Of both nodes and of the heartbeat.
fn leases(run: &Run) -> Result<Vec<u64>> {
    let nodes = ["1", "2"].map(|number| format!("cilium/state/nodes/v1/{CLUSTER}/{CLUSTER}-{number}"));
    let keys = nodes.iter().map(String::as_str).chain(["cilium/.heartbeat"]);
    keys.map(|key| lease_of(run, CLUSTER, key).map(|(lease, _)| lease)).collect()
}
