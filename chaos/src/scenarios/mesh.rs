//! The other cluster: cut off, without its store, with an empty one, and taken out of the mesh.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testbed::demo::service::relabel;

use crate::checks::Affected;
use crate::run::Run;

/// How long something is away: TCP has by then backed off to more than ten seconds.
const AWAY: Duration = Duration::from_secs(14);
/// How long the link is cut both ways, shortened and in full. One way is always cut for as long as [`AWAY`].
const CUT: (Duration, Duration) = (Duration::from_secs(5), AWAY);
/// Packets of before the healing may still be lost, and neighbours must be found again.
const GRACE: Duration = Duration::from_secs(2);

/// Both ways.
pub(crate) fn cut(run: &mut Run) -> Result<()> {
    let (out, into) = ports(run)?;
    let time = run.time(CUT.0, CUT.1);
    cut_ports(run, &[out, into], time)
}

/// What west sends, then what west receives.
pub(crate) fn cut_one_way(run: &mut Run) -> Result<()> {
    let (out, into) = ports(run)?;
    cut_ports(run, &[out], AWAY)?;
    cut_ports(run, &[into], AWAY)
}

/// The two directions of west's link.
fn ports(run: &Run) -> Result<(String, String)> {
    let west = run.demo.mesh.cluster("west")?;
    // What an end of the link sends: the cluster's end what leaves it, the other what enters it.
    Ok((west.mesh_out.clone(), west.mesh_in.clone()))
}

fn cut_ports(run: &mut Run, ports: &[String], time: Duration) -> Result<()> {
    run.expect_loss(Affected::CrossCluster);
    // A probe is judged by when it was sent, so the answers to earlier ones must be back before the cut.
    std::thread::sleep(Duration::from_millis(100));
    run.inject(format!("all packets from {} are dropped", ports.join(" and ")));
    // The bridge's end of a pair sends into the pair: silence there drops what goes the other way.
    for port in ports {
        run.demo.mesh.network.set_blackhole(port, true)?;
    }
    let cut = Instant::now();
    // While nobody there can hear of it, something changes.
    relabel(&run.demo, "web-x", "retired")?;
    std::thread::sleep(time.saturating_sub(cut.elapsed()));
    for port in ports {
        let dropped = run.demo.mesh.network.dropped(port)?.with_context(|| format!("{port} does not drop packets"))?;
        ensure!(dropped > 0, "{port} dropped nothing");
        run.evidence(format!("{port} dropped {dropped} packets"));
    }
    for port in ports {
        run.demo.mesh.network.set_blackhole(port, false)?;
    }
    run.end_expected_loss(GRACE);
    run.repaired("the link is restored");
    run.converge("changes behind the cut link have arrived")?;
    relabel(&run.demo, "web-x", "web")?;
    run.repaired("the change is reverted");
    Ok(())
}

/// Kill -9, some seconds without it, start again.
pub(crate) fn store_killed(run: &mut Run) -> Result<()> {
    let ip = run.demo.mesh.cluster("west")?.store_ip;
    run.inject("etcd of west is killed");
    run.demo.mesh.store("west")?.0.kill()?;
    run.evidence(run.wait_until_refused("east-1", ip)?);
    relabel(&run.demo, "web-x", "retired")?;
    run.let_pass(AWAY)?;
    let (store, ledger) = run.demo.mesh.store("west")?;
    store.restart(ledger)?;
    run.repaired("etcd of west is back");
    run.converge("changes during etcd's outage have arrived")?;
    relabel(&run.demo, "web-x", "web")?;
    run.repaired("the change is reverted");
    Ok(())
}

/// Kill -9, the data is removed, start again: the same cluster id, and nothing in it.
pub(crate) fn store_wiped(run: &mut Run) -> Result<()> {
    let before = header(run)?;
    run.inject("etcd of west is killed and its data removed");
    let (store, ledger) = run.demo.mesh.store("west")?;
    store.kill()?;
    store.wipe()?;
    store.restart(ledger)?;
    let after = header(run)?;
    ensure!(after.0 == before.0, "the cluster id has changed, but this scenario needs the same one");
    ensure!(after.1 < before.1, "revision {} is not below {}", after.1, before.1);
    run.evidence(format!("the same cluster id; revision {} before, {} now", before.1, after.1));
    run.repaired("the empty etcd answers");
    Ok(())
}

/// The client file goes from east, and comes back.
pub(crate) fn cluster_removed(run: &mut Run) -> Result<()> {
    run.expect_loss(Affected::CrossCluster);
    let echo = run.demo.pod("echo-w")?.ipv4.to_string();
    run.inject("east's client file of west is removed");
    run.demo.mesh.disconnect("east", "west")?;
    for node in ["east-1", "east-2"] {
        let node = run.node(node)?;
        testbed::wait_until(&format!("{} forgets west", node.name), Duration::from_secs(5), || {
            let rows = testbed::demo::dump::rows(&run.demo.mesh, &node, "ipcache")?;
            ensure!(!rows.iter().any(|row| row.starts_with(&echo)), "{echo} is still in the ipcache");
            Ok(())
        })?;
    }
    run.evidence(format!("{echo} is gone from the ipcache of both nodes"));
    std::thread::sleep(Duration::from_secs(2));
    run.demo.mesh.connect("east", "west")?;
    run.repaired("the file is back");
    run.converge("west is known again")?;
    run.end_expected_loss(GRACE);
    Ok(())
}

/// Cluster id and revision of west's store.
fn header(run: &Run) -> Result<(u64, u64)> {
    let store = &run.demo.mesh.stores["west"];
    let answer: Value = serde_json::from_str(&store.etcdctl(&["get", "none", "--write-out=json"])?)?;
    let field = |name: &str| answer["header"][name].as_u64().with_context(|| format!("etcd's header has no {name}"));
    Ok((field("cluster_id")?, field("revision")?))
}
