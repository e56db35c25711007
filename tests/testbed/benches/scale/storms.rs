//! Faults that hit all nodes at once, while pods keep changing and packets flow between the real nodes.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use testbed::flow::Flow;
use testbed::{Ipcache, StoreKind};

use crate::bed::{Bed, OPEN_PORT, REAL, has_all};
use crate::bystander::Bystander;
use crate::content::{self, CLUSTER, IDENTITIES, NODES, PODS, Pod};
use crate::node::Node;
use crate::usage::{Usage, memory};
use crate::{is_wanted, percentile};

/// So many of the watchers are not [light](crate::tap). Of the nodes that join, so many list and watch.
const LISTERS: usize = 20;
const JOINING: u32 = 1_000;
const CUT: Duration = Duration::from_secs(10);
const GIVE_UP: Duration = Duration::from_secs(120);
/// Datagrams a second.
const RATE: u32 = 50;

/// A name, the seconds in which the cluster should converge, and the fault, which is over when it returns.
type Storm = (&'static str, f64, fn(&mut Bed, &Bystander) -> Result<()>);

const STORMS: [Storm; 6] = [
    ("cut inside the history", 10.0, |bed, _| cut(bed, || Ok(()))),
    ("leader killed", 10.0, kill_leader),
    ("cut and compacted", 60.0, |bed, other| cut(bed, || other.compact())),
    ("agents restarted", 60.0, restart_agents),
    ("store wiped", 60.0, wipe),
    ("nodes joined", 60.0, join),
];

/// Each storm meets a new cluster, so that none suffers from the one before.
pub(crate) fn run(kind: StoreKind, watchers: usize) -> Result<()> {
    ensure!((LISTERS..=NODES as usize).contains(&watchers), "from {LISTERS} to {NODES} nodes can watch");
    for storm in STORMS.into_iter().filter(|(name, ..)| is_wanted(name)) {
        let mut bed = Bed::start(kind)?;
        measure(&mut bed, storm, watchers)?;
        bed.stop()?;
    }
    Ok(())
}

fn measure(bed: &mut Bed, (name, aim, fault): Storm, watchers: usize) -> Result<()> {
    let row = format!("{name}, {watchers} watchers");
    let (bystander, entered) = (Bystander::start(bed)?, bed.runtime.enter());
    for (number, node) in bed.nodes[..watchers].iter_mut().enumerate() {
        node.watch(number >= LISTERS, &bed.shared);
    }
    drop(entered);
    if let Err(error) = converge(bed, &bystander) {
        eprintln!("{row}: {error:#}");
        bed.figure(&row, "not run: the watchers' first lists take more than", GIVE_UP.as_secs_f64(), "s", Some(aim));
        return Ok(());
    }
    let (client, server) = (bed.mesh.pod("client")?, bed.mesh.pod("server")?);
    let flow = |name, port| Flow::start(name, client, server, false, port, RATE);
    let flows = vec![flow("allowed", OPEN_PORT)?, flow("forbidden", OPEN_PORT + 1)?];
    std::thread::sleep(Duration::from_secs(2));
    bystander.take_times();
    fault(bed, &bystander)?;
    let before = Usage::read(bed)?;
    let converged = converge(bed, &bystander);
    let (after, flows) = (Usage::read(bed)?, Flow::stop_all(flows)?);
    let what = if converged.is_ok() { "converged after" } else { "not converged after" };
    ensure!(!flows[0].sent.is_empty() && !flows[1].sent.is_empty(), "no packet was sent");
    let [store, _, agent] = memory(bed)?;
    for (what, value, unit, aim) in [
        (what, (after.at - before.at).as_secs_f64(), "s", Some(aim)),
        ("other requests, p99", percentile(&mut bystander.take_times(), 99), "s", Some(1.0)),
        ("wrong deletes", bed.shared.progress.wrong_deletes.swap(0, Relaxed).into(), "keys", Some(0.0)),
        ("lost", flows[0].lost() as f64, "packets", Some(0.0)),
        ("forbidden and delivered", flows[1].received.len() as f64, "packets", Some(0.0)),
        ("CPU of the store", after.store - before.store, "s", None),
        ("CPU of the simulation", after.simulation - before.simulation, "s", None),
        ("sent by the store", (after.sent - before.sent) / 1e9, "GB", None),
        ("memory of the store", store, "MB", None),
        ("memory of the agent", agent, "MB", None),
    ] {
        bed.figure(&row, what, value, unit, aim);
    }
    converged.unwrap_or_else(|error| eprintln!("{row}: {error:#}"));
    Ok(())
}

/// Waits until the store has all that had happened by now, and the kernel and every watcher have it too.
fn converge(bed: &mut Bed, bystander: &Bystander) -> Result<()> {
    let progress = Arc::clone(&bed.shared.progress);
    let (started, ended) = (progress.started.load(Relaxed), progress.ended.load(Relaxed));
    let holds = |holds: bool| holds.then_some(()).context("not yet");
    let all = |nodes: &[Node], test: &dyn Fn(&Node) -> bool| match nodes.iter().filter(|node| !test(node)).count() {
        0 => Ok(()),
        left => Err(anyhow::anyhow!("{left} nodes are left")),
    };
    wait("all nodes have written", || all(&bed.nodes, &Node::has_written))?;
    wait("the kernel has the new pods", || holds(progress.started_in_kernel.load(Relaxed) >= started))?;
    // The real nodes have keys too.
    let (nodes, [ips, node_keys, identities, _]) = (bed.nodes.len() + 2, content::prefixes());
    wait("the store has all nodes", || holds(bystander.count(&node_keys)? == nodes))?;
    wait("the store has all pods", || holds(bystander.count(&ips)? >= bed.nodes.len() * PODS as usize))?;
    wait("the store has all identities", || holds(bystander.count(&identities)? > IDENTITIES as usize))?;
    let next = progress.started.load(Relaxed);
    wait("all watchers have seen a later pod", || all(&bed.nodes, &|node| node.has_seen(next)))?;
    wait("the kernel has that pod", || holds(progress.started_in_kernel.load(Relaxed) > next))?;
    wait("the kernel has no pod that has ended", || holds(progress.ended_in_kernel.load(Relaxed) >= ended))?;
    let real = bed.mesh.node(REAL)?.clone();
    bed.mesh.wait_ready(&real)?;
    for (table, least) in [("nodes", nodes), ("identities", IDENTITIES as usize)] {
        let rows = bed.mesh.causeway(&real, &["statedb", "show", table])?.lines().count() - 1;
        ensure!(rows >= least, "the agent has only {rows} {table}");
    }
    // Those that end in the next minute are left to the samples.
    let running = (progress.ended.load(Relaxed) + 10_000..next).map(Pod::at);
    let joined = (NODES..bed.nodes.len() as u32).flat_map(|node| (0..PODS).map(move |number| Pod { node, number }));
    has_all(&Ipcache::open(&real.bpf_root)?, running.chain(joined))
}

fn wait(what: &str, mut look: impl FnMut() -> Result<()>) -> Result<()> {
    let began = Instant::now();
    while let Err(error) = look() {
        ensure!(began.elapsed() < GIVE_UP, "waited in vain until {what}: {error:#}");
        std::thread::sleep(Duration::from_millis(100).max(began.elapsed() / 50));
    }
    if began.elapsed() > Duration::from_secs(1) {
        eprintln!("  {:.1?} until {what}", began.elapsed());
    }
    Ok(())
}

/// The store sends nothing to any node.
fn cut(bed: &Bed, meanwhile: impl Fn() -> Result<()>) -> Result<()> {
    let cluster = bed.mesh.cluster(CLUSTER)?;
    bed.mesh.network.set_store_blackhole(cluster, true)?;
    std::thread::sleep(CUT);
    meanwhile()?;
    bed.mesh.network.set_store_blackhole(cluster, false)
}

fn kill_leader(bed: &mut Bed, _: &Bystander) -> Result<()> {
    let store = &bed.mesh.stores[CLUSTER];
    let leads = |url: &String| {
        store.etcdctl_at(url, &["endpoint", "status"]).is_ok_and(|it| it.split(", ").nth(4) == Some("true"))
    };
    let leader = bed.shared.endpoints.iter().position(leads).context("a member leads")?;
    bed.mesh.store(CLUSTER)?.0.members().nth(leader).context("it is a member")?.kill()
}

fn restart_agents(bed: &mut Bed, _: &Bystander) -> Result<()> {
    for name in bed.mesh.agents.keys().cloned().collect::<Vec<_>>() {
        bed.mesh.agents.get_mut(&name).context("it is there")?.stop()?;
        bed.mesh.restart(|parts| parts.agents.get_mut(&name))?;
    }
    let _entered = bed.runtime.enter();
    bed.nodes.iter_mut().try_for_each(|node| node.restart(&bed.shared))
}

fn wipe(bed: &mut Bed, bystander: &Bystander) -> Result<()> {
    let (store, ledger) = bed.mesh.store(CLUSTER)?;
    store.kill()?;
    store.restart_empty(ledger)?;
    // Nothing could answer until now.
    bystander.take_times();
    Ok(())
}

/// In one minute.
fn join(bed: &mut Bed, _: &Bystander) -> Result<()> {
    let (began, _entered) = (Instant::now(), bed.runtime.enter());
    for number in 0..JOINING {
        std::thread::sleep((Duration::from_secs(60) * number / JOINING).saturating_sub(began.elapsed()));
        let mut node = Node::start(NODES + number, &bed.shared)?;
        if (number as usize).is_multiple_of(JOINING as usize / LISTERS) {
            node.watch(false, &bed.shared);
        }
        bed.nodes.push(node);
    }
    Ok(())
}
