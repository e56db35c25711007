//! All connections to other clusters are lost at the same time and return at the same time, while the own cluster
//! changes.

use std::net::Ipv4Addr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use etcd_client::Client;
use testbed::demo::percentiles;
use testbed::{Ipcache, Mesh, MockClusters, NodePlan, wait_until};

/// Number of other clusters, in a short run and in a full one.
const CLUSTERS: (u32, u32) = (64, 255);
/// Each cluster has its own address in this range, so that no two share a connection.
const ADDRESSES: &str = "198.18.0.0/16";
/// Time limit for a debug build to read hundreds of clusters on a busy machine.
const WITHIN: Duration = Duration::from_secs(180);
/// Duration of the outage.
const AWAY: Duration = Duration::from_secs(2);
/// How long local changes continue after all clusters are connected again.
const AFTER: Duration = Duration::from_secs(2);
/// Time limit for a local change to reach the kernel, at the 99th percentile.
const LOCAL: Duration = Duration::from_secs(1);

#[test]
fn a_storm_of_returning_clusters_takes_no_address_and_delays_no_local_change() {
    let Some(_machine) = crate::lock_machine("storm of clusters") else { return };
    let folder = tempfile::tempdir().expect("a folder for the mesh");
    scenario(folder.path()).unwrap_or_else(|error| panic!("{error:#}"));
}

fn scenario(folder: &Path) -> Result<()> {
    // --long: 255 clusters instead of 64.
    let long = crate::is_long();
    let count = if long { CLUSTERS.1 } else { CLUSTERS.0 };
    let others = MockClusters { ids: 2..=count + 1, nodes: 4, pods: 5, identities: 10 };
    println!("ran {count} of {} clusters", CLUSTERS.1);
    let (mut mesh, node) = mesh(folder, &others)?;
    let ipcache = Ipcache::open(&node.bpf_root)?;
    let whole = || -> Result<()> {
        let missing = others.missing(&ipcache).next();
        ensure!(missing.is_none(), "the kernel does not have {missing:?}");
        Ok(())
    };
    wait_until("every address is in the kernel", WITHIN, whole)?;
    wait_until("every cluster is connected", WITHIN, || connected(&mesh, &node, count as usize))?;

    let own = mesh.stores["east"].endpoint.clone();
    let netns = netlink::Namespace::open(&node.netns)?;
    let mut local = netns.enter(|| Local::connect(&own))??;
    let (mut times, mut looks) = (Vec::new(), 0);
    let mut watch = |times: &mut Vec<Duration>| -> Result<()> {
        times.push(netns.enter(|| local.change(&ipcache))??);
        looks += 1;
        whole()
    };
    mesh.store("west")?.0.kill()?;
    let cut = Instant::now();
    while cut.elapsed() < AWAY {
        watch(&mut times)?;
    }
    ensure!(connected(&mesh, &node, 1).is_err(), "control: a connection outlives the store");
    let (store, ledger) = mesh.store("west")?;
    store.process.restart(ledger)?;
    let back = Instant::now();
    while connected(&mesh, &node, count as usize).is_err() {
        watch(&mut times)?;
        ensure!(back.elapsed() < WITHIN, "not every cluster is connected again");
    }
    let returned = back.elapsed();
    let settled = Instant::now();
    while settled.elapsed() < AFTER {
        watch(&mut times)?;
    }
    let changes = times.len();
    let (median, late) = percentiles(times);
    println!(
        "{count} clusters returned within {:.1} s; {changes} local changes meanwhile: p50 {median:.1?}, p99 {late:.1?}; \
         {} addresses there in each of {looks} looks",
        returned.as_secs_f64(),
        others.addresses()
    );
    ensure!(late < LOCAL, "a local change takes {late:?} at the 99th percentile");
    // An address that changed during the outage must be updated.
    let (key, value) = others.claim(2, 0, others.identity(2, 1));
    mesh.stores["west"].etcdctl(&["put", &key, &value])?;
    wait_until("a change is followed", WITHIN, || {
        let found = ipcache.identity(others.pod(2, 0));
        ensure!(found == Some(others.identity(2, 1)), "{found:?}");
        Ok(())
    })?;
    mesh.down().map(drop)
}

/// Creates a mesh with one agent, and a store that contains all other clusters. Each of these has its own address.
fn mesh(folder: &Path, others: &MockClusters) -> Result<(Mesh, NodePlan)> {
    let mut plan = crate::plan(folder, 2);
    plan.clusters[0].nodes.truncate(1);
    // The other clusters use all of 10.0.0.0/8.
    plan.clusters[0].nodes[0].range4 = "192.168.128.0/24".parse()?;
    plan.clusters[1].nodes.clear();
    for flags in [&mut plan.agent_flags, &mut plan.operator_flags] {
        flags.push("--max-connected-clusters=511".to_owned());
    }
    let mut mesh = crate::mesh(plan)?;
    let (node, west) = (mesh.node("east-1")?.clone(), mesh.cluster("west")?.clone());
    let (store, ledger) = mesh.store("west")?;
    let listens = |word: &String| match word.starts_with("--listen-client-urls=") {
        true => "--listen-client-urls=http://0.0.0.0:2379".to_owned(),
        false => word.clone(),
    };
    let words = store.process.command_line().iter().map(listens).collect();
    store.kill()?;
    store.process.restart_as(ledger, words)?;
    testbed::run(&west.store_netns, &["ip", "route", "add", "local", ADDRESSES, "dev", "lo"])?;
    testbed::run(&node.netns, &["ip", "route", "add", ADDRESSES, "via", &west.store_ip.to_string()])?;
    let endpoint = store.endpoint.clone();
    wait_until("the store answers", WITHIN, || mesh.stores["west"].etcdctl(&["endpoint", "health"]))?;
    let netns = netlink::Namespace::open(&node.netns)?;
    netns.enter(|| runtime()?.block_on(others.fill(&endpoint)))??;
    let client_files = mesh.cluster("east")?.mesh.clone();
    for cluster in others.ids.clone() {
        let address = Ipv4Addr::from((198 << 24) + (18 << 16) + cluster);
        std::fs::write(
            client_files.join(MockClusters::name(cluster)),
            format!("endpoints:\n- http://{address}:2379\n"),
        )?;
    }
    Ok((mesh, node))
}

/// Checks that the agent has at least this many connections to other clusters.
fn connected(mesh: &Mesh, node: &NodePlan, count: usize) -> Result<()> {
    let found = testbed::run(&node.netns, &["ss", "-Htn", "state", "established", "dst", ADDRESSES])?.lines().count();
    ensure!(found >= count, "{found} of {count} connections");
    let status = mesh.causeway(node, &["status", "--brief"]);
    status.map(drop).with_context(|| format!("{found} connections"))
}

/// A client that changes an address of our own cluster.
struct Local {
    runtime: tokio::runtime::Runtime,
    store: Client,
    changes: u32,
}

// === impl Local ===

impl Local {
    fn connect(endpoint: &str) -> Result<Self> {
        let runtime = runtime()?;
        let store = runtime.block_on(Client::connect([endpoint], None)).context("reach the own store")?;
        Ok(Self { runtime, store, changes: 0 })
    }

    /// Changes the identity of an address; returns how long the change took to reach the kernel.
    fn change(&mut self, ipcache: &Ipcache) -> Result<Duration> {
        self.changes += 1;
        let (ip, identity) = (Ipv4Addr::new(192, 168, 129, 1), (1 << 15) + 1000 + self.changes);
        let value = format!(r#"{{"IP":"{ip}","Mask":null,"HostIP":"","ID":{identity},"Key":0,"Metadata":""}}"#);
        let began = Instant::now();
        let put = self.store.put(format!("cilium/state/ip/v1/default/{ip}"), value, None);
        self.runtime.block_on(put).context("put a local address")?;
        while ipcache.identity(ip) != Some(identity) {
            ensure!(began.elapsed() < WITHIN, "a local change does not reach the kernel");
            std::thread::sleep(Duration::from_micros(200));
        }
        Ok(began.elapsed())
    }
}

fn runtime() -> Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build().context("a runtime for the test")
}
