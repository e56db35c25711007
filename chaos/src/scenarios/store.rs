//! A cluster's own store: dead, standing still, and slow.

use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};

use crate::run::Run;

/// How long the store is away.
const AWAY: Duration = Duration::from_secs(10);
/// How long it stands still, shortened and in full: longer than a client's timeout for a silent connection.
const STILL: (Duration, Duration) = (Duration::from_secs(15), Duration::from_secs(45));
/// How long it is slow, likewise.
const SLOW: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(30));
/// How long a request waits then.
const LATE: Duration = Duration::from_secs(2);
/// How long a slow store works between two waits.
const AWAKE: Duration = Duration::from_millis(50);

/// Kill -9, ten seconds without it, start again.
pub(crate) fn killed(run: &mut Run) -> Result<()> {
    let ip = run.demo.mesh.cluster("east")?.store_ip;
    run.inject("the store of east is killed");
    run.demo.mesh.store("east")?.0.kill()?;
    run.evidence(run.wait_until_refused("east-1", ip)?);
    std::thread::sleep(AWAY);
    run.wait_for_store_failure("east-1", Duration::ZERO)?;
    let (store, ledger) = run.demo.mesh.store("east")?;
    store.restart(ledger)?;
    run.repaired("the store is back");
    Ok(())
}

/// Its connections stay open, and nothing is answered.
pub(crate) fn paused(run: &mut Run) -> Result<()> {
    run.inject("the store of east is paused");
    run.demo.mesh.store("east")?.0.pause()?;
    let since = Instant::now();
    run.evidence("its process is in state T");
    run.wait_for_store_failure("east-1", STILL.1)?;
    let full = run.time(STILL.0, STILL.1);
    std::thread::sleep(full.saturating_sub(since.elapsed()));
    run.demo.mesh.store("east")?.0.resume()?;
    run.repaired("the store is resumed");
    Ok(())
}

/// It answers what has come once in two seconds.
pub(crate) fn slow(run: &mut Run) -> Result<()> {
    run.inject(format!("the store of east answers only every {} s", LATE.as_secs()));
    let (since, full) = (Instant::now(), run.time(SLOW.0, SLOW.1));
    let endpoint = format!("--endpoints={}", run.demo.mesh.stores["east"].endpoint);
    let netns = run.demo.mesh.cluster("east")?.store_netns.clone();
    let mut readers: Vec<JoinHandle<Result<Duration>>> = Vec::new();
    while since.elapsed() < full {
        run.demo.mesh.store("east")?.0.pause()?;
        // On a busy machine a read takes several turns.
        if readers.last().is_none_or(JoinHandle::is_finished) {
            let (endpoint, netns, asked) = (endpoint.clone(), netns.clone(), Instant::now());
            readers.push(std::thread::spawn(move || {
                let etcdctl = ["env", "ETCDCTL_API=3", "etcdctl", "--dial-timeout=60s", "--command-timeout=60s"];
                testbed::run(&netns, &[&etcdctl[..], &[&endpoint, "get", "none"]].concat()).map(|_| asked.elapsed())
            }));
        }
        std::thread::sleep(LATE);
        run.demo.mesh.store("east")?.0.resume()?;
        std::thread::sleep(AWAKE);
    }
    let join = |reader: JoinHandle<_>| reader.join().map_err(|_| anyhow!("a reader died"))?;
    let times: Vec<Duration> = readers.into_iter().map(join).collect::<Result<_>>()?;
    let slowest = times.iter().max().copied().unwrap_or_default();
    ensure!(slowest >= LATE, "the slowest read took {slowest:?}");
    run.evidence(format!("{} reads took up to {:.1} s", times.len(), slowest.as_secs_f64()));
    run.log_agent_status("east-1")?;
    run.repaired("the store answers without delay");
    Ok(())
}
