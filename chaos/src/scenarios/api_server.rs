//! API servers and mirrors: they hold copies only, and no packet may notice that one is gone or comes back empty.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use testbed::demo::service::relabel;
use testbed::{Parts, Process};

use crate::run::Run;

/// So far has a start come that the store has some keys, and not all.
const IN_THE_MIDDLE: Duration = Duration::from_millis(150);
/// How long the other cluster shows nothing, shortened and in full.
const GONE: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(150));

/// The lock of a mirror that is killed ends with its lease of 25 s; a round more for the expiry.
const TAKE_OVER: Duration = Duration::from_secs(35);

/// Chooses a process of the mesh.
type Which = fn(&mut Parts) -> Option<&mut Process>;

fn of_west(parts: &mut Parts) -> Option<&mut Process> {
    parts.api_servers.get_mut("west")
}

fn of_east(parts: &mut Parts) -> Option<&mut Process> {
    parts.api_servers.get_mut("east")
}

fn mirror_of_east(parts: &mut Parts) -> Option<&mut Process> {
    parts.mirrors.get_mut("east")
}

/// The other cluster's comes back with an empty store, twice: the first time it is killed while it fills it.
pub(crate) fn remote(run: &mut Run) -> Result<()> {
    empty_twice(run, "west", of_west)
}

/// Our own, which our agents read every other cluster from.
pub(crate) fn own(run: &mut Run) -> Result<()> {
    empty_twice(run, "east", of_east)
}

fn empty_twice(run: &mut Run, cluster: &str, which: Which) -> Result<()> {
    run.inject(format!("the API server of {cluster} is killed"));
    let before = kill(run, which)?;
    relabel(&run.demo, "web-x", "retired")?;
    run.demo.mesh.restart(which)?;
    std::thread::sleep(IN_THE_MIDDLE);
    run.inject("it is killed again, while it fills its new store");
    let between = kill(run, which)?;
    run.demo.mesh.restart(which)?;
    ensure!(before != between, "pid {before} was never gone");
    run.evidence(format!("pids {before} and {between} are gone, and so are their stores"));
    run.repaired("it runs");
    run.converge("changes during the outage have arrived")?;
    relabel(&run.demo, "web-x", "web")?;
    run.repaired("the change is reverted");
    Ok(())
}

/// What it wrote stays under its lease, and the next one writes when its lock has ended.
pub(crate) fn mirror(run: &mut Run) -> Result<()> {
    run.inject("the mirror that east's agents read is killed");
    let log = run.demo.mesh.mirrors.get("east").context("east has no mirror")?.log().to_owned();
    let terms = || std::fs::read_to_string(&log).map(|text| text.matches("holding the lock").count());
    let before = terms()?;
    let pid = kill(run, mirror_of_east)?;
    relabel(&run.demo, "web-x", "retired")?;
    run.demo.mesh.restart(mirror_of_east)?;
    run.evidence(format!("pid {pid} is gone"));
    run.wait_for_timer("the new mirror has the lock", TAKE_OVER, |_| {
        ensure!(terms()? > before, "it is waiting for the lock");
        Ok(())
    })?;
    run.repaired("it has the lock");
    run.converge("changes during the outage have arrived")?;
    relabel(&run.demo, "web-x", "web")?;
    run.repaired("the change is reverted");
    Ok(())
}

/// The other cluster shows nothing for a while, in which our agents start anew.
pub(crate) fn gone(run: &mut Run) -> Result<()> {
    let gone = run.time(GONE.0, GONE.1);
    run.inject("the API server of west is killed and not restarted");
    let pid = kill(run, of_west)?;
    for node in ["east-1", "east-2"] {
        run.agent(node)?.kill()?;
        run.start_agent(node)?;
        run.log_agent_status(node)?;
    }
    run.evidence(format!("pid {pid} is gone, and both agents of east started without it"));
    run.let_pass(gone)?;
    run.demo.mesh.restart(of_west)?;
    run.repaired("it is back");
    Ok(())
}

/// Its pid.
fn kill(run: &mut Run, which: Which) -> Result<i32> {
    let process = which(&mut run.demo.mesh).context("this mesh has none: `cargo xtask demo --keep --clusters 3`")?;
    let pid = process.pid();
    process.kill()?;
    Ok(pid)
}
