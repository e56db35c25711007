//! A store that has lost its data, or a part of its history.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testbed::demo::service::relabel;

use crate::run::Run;

/// What is broken.
const CLUSTER: &str = "east";
/// By how many revisions a refilled store is ahead of what its clients remember.
const AHEAD: u64 = 100;
/// How long an agent stays paused.
const PAUSED: Duration = Duration::from_secs(5);

/// Restores an older snapshot, so that the store has the same cluster id and a lower revision.
pub(crate) fn restored(run: &mut Run) -> Result<()> {
    let binaries = run.demo.mesh.binaries.clone();
    let file = run.demo.mesh.plan.dir.join("before.snapshot");
    run.demo.mesh.stores[CLUSTER].save(&binaries, &file)?;
    let old = header(run)?;
    // Labels that the snapshot does not know, and that nobody has in the end: their number must not be in doubt for long.
    let nobodys = format!("restored-{}", old.1);
    relabel(&run.demo, "web-c", &nobodys)?;
    testbed::wait_until("the change is in the store", testbed::demo::SETTLE, || {
        ensure!(header(run)?.1 > old.1, "nothing was written");
        Ok(())
    })?;
    let before = header(run)?;
    run.inject(format!("the store of {CLUSTER} is restored from an older snapshot"));
    // Nobody writes before we have looked.
    let east = run.demo.mesh.cluster(CLUSTER)?.clone();
    run.demo.mesh.network.set_store_blackhole(&east, true)?;
    let (store, ledger) = run.demo.mesh.store(CLUSTER)?;
    store.kill()?;
    store.restore(&binaries, &file)?;
    store.restart(ledger)?;
    forgotten(run, before)?;
    run.demo.mesh.network.set_store_blackhole(&east, false)?;
    run.repaired("the restored store answers");
    run.converge("changes since the snapshot are back")?;
    relabel(&run.demo, "web-c", "web")?;
    run.repaired("the change is reverted");
    std::fs::remove_file(&file).context("remove the snapshot")
}

/// It comes back empty under the same cluster id.
pub(crate) fn wiped(run: &mut Run) -> Result<()> {
    let before = header(run)?;
    run.inject(format!("the store of {CLUSTER} is killed and its data removed"));
    let (store, ledger) = run.demo.mesh.store(CLUSTER)?;
    store.kill()?;
    store.wipe()?;
    store.restart(ledger)?;
    forgotten(run, before)?;
    run.repaired("the empty store answers");
    Ok(())
}

/// It comes back empty, and when its clients reach it again its revision is higher than they remember.
pub(crate) fn refilled(run: &mut Run) -> Result<()> {
    let east = run.demo.mesh.cluster(CLUSTER)?.clone();
    let before = header(run)?;
    run.inject(format!(
        "the store of {CLUSTER} is emptied and written past its old revision before any client reaches it"
    ));
    run.demo.mesh.network.set_blackhole(&east.store_port(), true)?;
    run.demo.mesh.network.set_store_blackhole(&east, true)?;
    let (store, ledger) = run.demo.mesh.store(CLUSTER)?;
    store.kill()?;
    store.wipe()?;
    store.restart(ledger)?;
    run.demo.mesh.stores[CLUSTER].raise_revision_above(before.1 + AHEAD)?;
    let after = header(run)?;
    ensure!(after.0 == before.0 && after.1 > before.1, "{before:?} before, {after:?} now");
    run.evidence(format!("the same cluster id; revision {} before, {} now", before.1, after.1));
    run.demo.mesh.network.set_store_blackhole(&east, false)?;
    run.demo.mesh.network.set_blackhole(&east.store_port(), false)?;
    run.repaired("its clients reach it again");
    Ok(())
}

/// An agent is paused while things change, its connection is lost, and the changes that it missed are compacted away.
pub(crate) fn compacted(run: &mut Run) -> Result<()> {
    run.inject("the agent of east-1 is paused; its watches end, and the events that it has missed are compacted");
    run.agent("east-1")?.pause()?;
    let before = header(run)?;
    for app in ["retired", "web", "retired"] {
        relabel(&run.demo, "web-c", app)?;
        std::thread::sleep(PAUSED / 5);
    }
    let (store, ledger) = run.demo.mesh.store(CLUSTER)?;
    store.kill()?;
    store.restart(ledger)?;
    std::thread::sleep(PAUSED);
    let now = header(run)?;
    ensure!(now.1 > before.1 + 1, "revision {} after {}: nothing happened meanwhile", now.1, before.1);
    run.demo.mesh.stores[CLUSTER].etcdctl(&["compact", &now.1.to_string()])?;
    let old = run.demo.mesh.stores[CLUSTER].etcdctl(&["get", "none", "--rev", &before.1.to_string()]);
    ensure!(old.is_err_and(|error| format!("{error:#}").contains("compacted")), "revision {} is still there", before.1);
    run.evidence(format!("revisions {} to {} are compacted", before.1, now.1));
    run.agent("east-1")?.resume()?;
    run.repaired("the agent is resumed");
    run.converge("the compacted changes have arrived")?;
    relabel(&run.demo, "web-c", "web")?;
    run.repaired("the change is reverted");
    Ok(())
}

fn forgotten(run: &mut Run, before: (u64, u64)) -> Result<()> {
    let after = header(run)?;
    ensure!(after.0 == before.0, "the cluster id has changed, but this scenario needs the same one");
    ensure!(after.1 < before.1, "revision {} is not below {}", after.1, before.1);
    run.evidence(format!("the same cluster id; revision {} before, {} now", before.1, after.1));
    Ok(())
}

/// Cluster id and revision of the store.
fn header(run: &Run) -> Result<(u64, u64)> {
    let store = &run.demo.mesh.stores[CLUSTER];
    let answer: Value = serde_json::from_str(&store.etcdctl(&["get", "none", "--write-out=json"])?)?;
    let field = |name: &str| answer["header"][name].as_u64().with_context(|| format!("the header has no {name}"));
    Ok((field("cluster_id")?, field("revision")?))
}
