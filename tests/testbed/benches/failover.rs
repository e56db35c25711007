//! How soon a cluster whose store is gone is shown as lost, how soon its backends leave another cluster's kernel, and how soon
//! they are back with it: for a store that was killed, and for one that just sends nothing any more. Counted from the loss.
//! Needs root and the release binaries; `cargo xtask bench failover`.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use testbed::demo::dump;
use testbed::{Binaries, Mesh, Plan, PodSpec, wait_until};

const AFTER: Duration = Duration::from_secs(10);
const ROUNDS: usize = 5;
/// Far more than anything here may take.
const WITHIN: Duration = Duration::from_secs(120);
const FRONTEND: &str = "10.101.0.10";

#[derive(Clone, Copy)]
enum Loss {
    Killed,
    Silent,
}

fn main() -> Result<()> {
    let dir = std::env::temp_dir().join(format!("causeway-bench-{}", std::process::id()));
    std::fs::create_dir_all(&dir)?;
    let run_id = format!("{:04x}", rand::random::<u16>());
    let flag = format!("--clustermesh-failover-after={}s", AFTER.as_secs());
    let plan = Plan { agent_flags: vec![flag], ..Plan::new(&run_id, &dir, 2) };
    let mut mesh = Mesh::start(plan, Binaries::beside_us()?, &dir.join("ledger.json"), |line| eprintln!("{line}"))?;
    for (cluster, ip) in [("east", FRONTEND), ("west", "10.102.0.10")] {
        mesh.add_pod(cluster, 0, PodSpec::new("demo", &format!("web-{cluster}"), "web"))?;
        mesh.add_service(cluster, "web", "web", &[ip.to_owned()], &[("service.cilium.io/global", "true")])?;
    }
    for (loss, name) in [(Loss::Killed, "killed"), (Loss::Silent, "silent")] {
        let rounds = (0..ROUNDS).map(|_| round(&mut mesh, loss)).collect::<Result<Vec<_>>>()?;
        for (part, what) in
            ["shown as lost", "its backends are out of the kernel", "back with its store"].iter().enumerate()
        {
            let mut seconds: Vec<f64> = rounds.iter().map(|times| times[part].as_secs_f64()).collect();
            seconds.sort_by(f64::total_cmp);
            let (median, last) = (seconds[ROUNDS / 2], seconds[ROUNDS - 1]);
            println!(r#"{{"name":"store {name}: {what}, median of {ROUNDS}","value":{median:.1},"unit":"s"}}"#);
            println!(r#"{{"name":"store {name}: {what}, last of {ROUNDS}","value":{last:.1},"unit":"s"}}"#);
        }
    }
    mesh.down()?;
    std::fs::remove_dir_all(&dir).ok();
    Ok(())
}

/// Until it is shown as lost, until its backends are gone, and from the store's return until they are back.
fn round(mesh: &mut Mesh, loss: Loss) -> Result<[Duration; 3]> {
    has_backends(mesh, 2)?;
    // Questions come at an even rate: their place in it is chance.
    std::thread::sleep(AFTER.mul_f64(rand::random()));
    let lost = Instant::now();
    set(mesh, loss, true)?;
    let shown = wait_until("west is shown as lost", WITHIN, || {
        // With a cluster that is not ready it fails, too.
        let status = mesh.causeway(&mesh.cluster("east")?.nodes[0], &["clustermesh", "status"]);
        let status = status.unwrap_or_else(|error| format!("{error:#}"));
        ensure!(status.contains("west: not-ready"), "{status}");
        Ok(lost.elapsed())
    })?;
    has_backends(mesh, 1)?;
    let withdrawn = lost.elapsed();
    let back = Instant::now();
    set(mesh, loss, false)?;
    has_backends(mesh, 2)?;
    Ok([shown, withdrawn, back.elapsed()])
}

fn set(mesh: &mut Mesh, loss: Loss, gone: bool) -> Result<()> {
    match loss {
        Loss::Silent => mesh.network.set_store_blackhole(mesh.cluster("west")?, gone),
        Loss::Killed => {
            let (store, ledger) = mesh.store("west")?;
            if gone { store.kill() } else { store.restart(ledger) }
        }
    }
}

fn has_backends(mesh: &Mesh, count: usize) -> Result<()> {
    let node = &mesh.cluster("east")?.nodes[0];
    wait_until(&format!("{count} backends are in the kernel"), WITHIN, || {
        let rows = dump::rows(mesh, node, "lb")?;
        let row = rows.iter().find(|row| row.starts_with(FRONTEND)).context("the address is not in the map")?;
        ensure!(row.matches(":8080").count() == count, "{row}");
        Ok(())
    })
}
