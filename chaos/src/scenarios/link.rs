//! The link of a store: silent, half open, and coming and going.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use testbed::{ClusterPlan, TimeLimit};

use crate::clock::{self, Clock};
use crate::run::Run;

/// How long it is silent, shortened and in full: longer than a client's timeout for a silent connection.
const SILENT: (Duration, Duration) = (Duration::from_secs(15), Duration::from_secs(50));
/// How often it comes and goes, shortened and in full, and how long each time.
const FLAPS: (u64, u64) = (4, 8);
const FLAP: Duration = Duration::from_millis(1500);
/// How long the other cluster's store is silent, in time that goes so much faster.
const HOUR: Duration = Duration::from_secs(3600);
const SCALE: u32 = 360;
/// Within which an agent is ready that starts meanwhile.
const READY: Duration = Duration::from_secs(10);

/// Nothing goes in either direction, and nobody is told.
pub(crate) fn blackholed(run: &mut Run) -> Result<()> {
    let east = run.demo.mesh.cluster("east")?.clone();
    run.inject("all packets to and from the store of east are dropped");
    silence(run, &east, true)?;
    let since = Instant::now();
    run.wait_for_store_failure("east-1", SILENT.1)?;
    let full = run.time(SILENT.0, SILENT.1);
    std::thread::sleep(full.saturating_sub(since.elapsed()));
    let dropped = dropped(run, &east)?;
    ensure!(dropped > 0, "nothing was dropped");
    run.evidence(format!("{dropped} packets were dropped"));
    silence(run, &east, false)?;
    run.repaired("the link is restored");
    Ok(())
}

/// The store dies unheard and starts again: its clients hold connections that it knows nothing of.
pub(crate) fn half_open(run: &mut Run) -> Result<()> {
    let east = run.demo.mesh.cluster("east")?.clone();
    run.inject("the store of east is killed and started while its link drops all packets");
    silence(run, &east, true)?;
    let (store, ledger) = run.demo.mesh.store("east")?;
    let before = store.process.pid();
    store.kill()?;
    store.restart(ledger)?;
    let now = store.process.pid();
    ensure!(now != before, "it still has pid {before}");
    std::thread::sleep(Duration::from_secs(2));
    let dropped = dropped(run, &east)?;
    ensure!(dropped > 0, "nothing was dropped");
    run.evidence(format!("pid {before} is gone and {now} answers; no client noticed: {dropped} packets were dropped"));
    silence(run, &east, false)?;
    run.repaired("the link is restored");
    Ok(())
}

/// Silent and whole in turns.
pub(crate) fn flapping(run: &mut Run) -> Result<()> {
    let east = run.demo.mesh.cluster("east")?.clone();
    let flaps = run.count(FLAPS.0, FLAPS.1, "silences");
    run.inject(format!("the link of east's store drops all packets {flaps} times for {:.1} s", FLAP.as_secs_f64()));
    let mut count = 0;
    for _ in 0..flaps {
        silence(run, &east, true)?;
        std::thread::sleep(FLAP);
        count += dropped(run, &east)?;
        silence(run, &east, false)?;
        std::thread::sleep(FLAP);
    }
    ensure!(count > 0, "nothing was dropped");
    run.evidence(format!("{count} packets were dropped"));
    run.log_agent_status("east-1")?;
    run.repaired("the link stays up");
    Ok(())
}

/// The other cluster's store, for an hour; one agent starts when it has just gone, one when it was gone for long.
pub(crate) fn remote_unreachable(run: &mut Run) -> Result<()> {
    let clock = Clock::start(&mut run.demo.mesh, &["east"])?;
    let (rows, west) = (run.maps()?, run.demo.mesh.cluster("west")?.clone());
    run.inject("all packets to and from the store of west are dropped");
    silence(run, &west, true)?;
    start_without(run, "east-1")?;
    run.inject(format!("this lasts an hour of scaled time, in which a second takes {:.1} ms", 1e3 / f64::from(SCALE)));
    clock.set(&format!("scale={SCALE}"))?;
    std::thread::sleep(HOUR / SCALE);
    clock.set("")?;
    start_without(run, "east-2")?;
    let dropped = dropped(run, &west)?;
    ensure!(dropped > 0, "nothing was dropped");
    run.evidence(format!("{dropped} packets were dropped"));
    let same = run.maps_are_as(&rows).context("the entries of west")?;
    run.passed("nothing is removed within an hour", same);
    silence(run, &west, false)?;
    clock::reset(&mut run.demo.mesh)?;
    run.repaired("the store of west answers");
    Ok(())
}

fn start_without(run: &mut Run, node: &str) -> Result<()> {
    run.agent(node)?.kill()?;
    let started = TimeLimit::new(READY);
    run.start_agent(node)?;
    let took = started.elapsed();
    ensure!(!started.is_over(), "the agent of {node} is ready after {took:.1?}");
    run.passed(&format!("{node} starts without it"), format!("ready after {:.1} s", took.as_secs_f64()));
    run.log_agent_status(node)
}

fn silence(run: &Run, cluster: &ClusterPlan, silent: bool) -> Result<()> {
    run.demo.mesh.network.set_blackhole(&cluster.store_port(), silent)?;
    run.demo.mesh.network.set_store_blackhole(cluster, silent)
}

fn dropped(run: &Run, cluster: &ClusterPlan) -> Result<u64> {
    let to = run.demo.mesh.network.dropped(&cluster.store_port())?.context("the store's port does not drop packets")?;
    let from = run.demo.mesh.network.store_dropped(cluster)?.context("the store does not drop packets")?;
    Ok(to + from)
}
