//! One agent in a mesh of 511 clusters: from its start until every address of the other 510 is in its kernel, what it then has
//! in memory, and how long changes take among them. Needs root and the release binaries; `cargo xtask bench clusters`.
//!
//! The others lie in one store, as behind a mirror, with a client file, a configuration and canaries for each.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use etcd_client::Client;
use testbed::{Binaries, Ipcache, Mesh, MockClusters, Plan, wait_until};

/// Ours has the first number.
const CLUSTERS: MockClusters = MockClusters { ids: 2..=511, nodes: 100, pods: 10, identities: 100 };
/// 511 clusters, as Cilium's own scale test changes them.
const RATE: u32 = 664;
const TIME: Duration = Duration::from_secs(20);
const WITHIN: Duration = Duration::from_secs(600);

fn main() -> Result<()> {
    let dir = std::env::temp_dir().join(format!("causeway-bench-{}", std::process::id()));
    std::fs::create_dir_all(&dir)?;
    let mut plan = Plan::new(&format!("{:04x}", rand::random::<u16>()), &dir, 2);
    // The second one is a store alone: the mirror.
    plan.clusters[0].nodes.truncate(1);
    // All of 10.0.0.0/8 is theirs.
    plan.clusters[0].nodes[0].range4 = "192.168.128.0/24".parse()?;
    plan.clusters[1].nodes.clear();
    for flags in [&mut plan.agent_flags, &mut plan.operator_flags] {
        flags.push("--max-connected-clusters=511".to_owned());
    }
    let mut mesh = Mesh::start(plan, Binaries::beside_us()?, &dir.join("ledger.json"), |line| eprintln!("{line}"))?;
    let at = mesh.node("east-1")?.clone();
    let (client_files, mirror) = (mesh.cluster("east")?.mesh.clone(), mesh.stores["west"].endpoint.clone());
    let netns = netlink::Namespace::open(&at.netns)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    netns.enter(|| runtime.block_on(CLUSTERS.fill(&mirror)))??;
    mesh.agents.get_mut("east-1").context("the node has an agent")?.kill()?;
    for cluster in CLUSTERS.ids {
        std::fs::write(client_files.join(MockClusters::name(cluster)), format!("endpoints:\n- {mirror}\n"))?;
    }
    let started = Instant::now();
    mesh.restart(|parts| parts.agents.get_mut("east-1"))?;
    let last = CLUSTERS.pod(*CLUSTERS.ids.end(), CLUSTERS.nodes * CLUSTERS.pods - 1);
    // The map of the first start is another one until the agent has it.
    let map = wait_until("the last address is in the kernel", WITHIN, || {
        let map = Ipcache::open(&at.bpf_root)?;
        map.identity(last).context("it is not")?;
        Ok(map)
    })?;
    wait_until("every address is in the kernel with its identity", WITHIN, || {
        let missing = CLUSTERS.missing(&map).next();
        ensure!(missing.is_none(), "{missing:?} is not");
        Ok(())
    })?;
    let synced = started.elapsed().as_secs_f64();
    mesh.wait_ready(&at)?;
    let memory = testbed::anonymous_mb(mesh.agents["east-1"].pid())?;
    let connections =
        testbed::run(&at.netns, &["ss", "-Htn", "state", "established", "dst", mirror.trim_start_matches("http://")])?;
    let checked = CLUSTERS.addresses();
    eprintln!("{checked} addresses and identities checked; {} connections to one mirror", connections.lines().count());
    let mut times = netns.enter(|| runtime.block_on(change(&mirror, &map)))??;
    mesh.down()?;
    std::fs::remove_dir_all(&dir).ok();
    times.sort_unstable();
    let percentile = |share: usize| times[(times.len() - 1) * share / 100].as_secs_f64() * 1e3;
    let size = "510 other clusters, 51,000 nodes, 510,000 addresses";
    println!(r#"{{"name":"start to the last address in the kernel, {size}","value":{synced:.1},"unit":"s","aim":3}}"#);
    println!(r#"{{"name":"anonymous memory then","value":{memory:.0},"unit":"MB","aim":300}}"#);
    println!(r#"{{"name":"change to the kernel at {RATE}/s, p50","value":{:.2},"unit":"ms"}}"#, percentile(50));
    println!(
        r#"{{"name":"change to the kernel at {RATE}/s, p99","value":{:.2},"unit":"ms","aim":100}}"#,
        percentile(99)
    );
    Ok(())
}

/// Addresses get other identities at an even rate; how long each change took to the kernel.
async fn change(store: &str, map: &Ipcache) -> Result<Vec<Duration>> {
    let client = Client::connect([store], None).await.context("reach the mirror")?;
    let count = RATE * TIME.as_secs() as u32;
    let (began, mut sent, mut times) = (Instant::now(), 0, Vec::new());
    let mut waiting: BTreeMap<Ipv4Addr, (u32, Instant)> = BTreeMap::new();
    let mut puts = tokio::task::JoinSet::new();
    while times.len() < count as usize {
        while let Some(put) = puts.try_join_next() {
            put??;
        }
        while sent < count && began.elapsed() >= TIME * sent / count {
            // Every cluster is met before one is met again.
            let (cluster, at) = (CLUSTERS.ids.start() + sent % 510, sent / 510 * 7 % (CLUSTERS.nodes * CLUSTERS.pods));
            let other = CLUSTERS.identity(cluster, at + 1);
            let (key, value) = CLUSTERS.claim(cluster, at, other);
            let mut client = client.kv_client();
            waiting.insert(CLUSTERS.pod(cluster, at), (other, Instant::now()));
            puts.spawn(async move { client.put(key, value, None).await.map(drop) });
            sent += 1;
        }
        tokio::task::yield_now().await;
        waiting.retain(|ip, (wanted, since)| {
            let there = map.identity(*ip) == Some(*wanted);
            times.extend(there.then(|| since.elapsed()));
            !there
        });
        ensure!(began.elapsed() < WITHIN, "{} of {count} changes came", times.len());
        tokio::time::sleep(Duration::from_micros(200)).await;
    }
    ensure!(began.elapsed() < TIME * 2, "{count} changes took {:?}", began.elapsed());
    Ok(times)
}
