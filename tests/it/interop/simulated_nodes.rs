//! Creates a cluster with 50 nodes and 500 addresses. One agent and the operator are complete. The other nodes are
//! simulated without a kernel (`agent/examples/simulated_nodes.rs`), but write to the store like agents.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use testbed::{Mesh, PodSpec, Process, wait_until};

/// Number of simulated nodes, and of pods on each.
const NODES: usize = 50;
const PODS: usize = 5;
/// Number of global services. Each has the pods of one label set.
const SERVICES: usize = 50;

/// Time limit for publishing everything. Identities are allocated one by one.
const READY: Duration = Duration::from_secs(90);

/// Starts the simulated nodes in east, with a Service for every second label set and two pods on the complete agent.
pub(super) fn start(mesh: &mut Mesh) -> Result<Process> {
    for number in 1..=SERVICES {
        let ips = [format!("10.98.0.{number}"), format!("fd98::{number}")];
        let annotations = [("service.cilium.io/global", "true")];
        mesh.manifests("east")?.service(
            "demo",
            &format!("svc-{number}"),
            &format!("app-{number}"),
            &ips,
            &annotations,
        )?;
    }
    for (name, app) in [("whole-a", "app-1"), ("whole-b", "own")] {
        mesh.add_pod("east", 0, PodSpec::new("demo", name, app))?;
    }
    let cluster = mesh.cluster("east")?.clone();
    let words = [
        program(mesh)?,
        format!("--nodes={NODES}"),
        format!("--pods={PODS}"),
        format!("--dir={}", mesh.plan.dir.join("simulated").display()),
        "--cluster-name=east".to_owned(),
        "--cluster-id=1".to_owned(),
        format!("--kvstore-opt=etcd.address={},etcd.qps=10000", mesh.stores["east"].endpoint),
    ];
    let log = mesh.plan.dir.join("simulated.log");
    let mut nodes = mesh.spawn("simulated nodes", &cluster.store_netns, &log, &words)?;
    wait_ready(&mut nodes, 1)?;
    Ok(nodes)
}

/// The path of the example `simulated_nodes` of crate `agent`.
pub(super) fn program(mesh: &Mesh) -> Result<String> {
    let program = mesh.binaries.causeway.with_file_name("examples").join("simulated_nodes");
    let path = program.display().to_string();
    ensure!(program.exists(), "{path} is not built: cargo build --package agent --example simulated_nodes");
    Ok(path)
}

/// Waits until the process has reported for the nth time that everything is published.
pub(super) fn wait_ready(nodes: &mut Process, times: usize) -> Result<()> {
    wait_until("the simulated nodes are published", READY, || {
        nodes.check()?;
        let log = std::fs::read_to_string(nodes.log())?;
        ensure!(log.lines().filter(|line| *line == "ready").count() == times, "{}", tail(&log));
        Ok(())
    })
}

/// The minimum number of objects of a kind in such a cluster.
pub(super) fn least(kind: &str) -> usize {
    match kind {
        "node" => NODES,
        "ip" => NODES * PODS * 2,
        "identity" | "user" => 100,
        "service" => SERVICES,
        _ => 1,
    }
}

/// Returns the keys and values below a prefix of a store, as printed by etcdctl.
pub(super) fn dump(mesh: &Mesh, cluster: &str, prefix: &str) -> Result<std::collections::BTreeMap<String, String>> {
    let text = mesh.stores.get(cluster).context("the cluster has a store")?.etcdctl(&["get", "--prefix", prefix])?;
    Ok(pairs(&text))
}

/// Parses the output of etcdctl, which prints keys and values on alternating lines.
pub(super) fn pairs(text: &str) -> std::collections::BTreeMap<String, String> {
    let mut lines = text.lines();
    let mut found = std::collections::BTreeMap::new();
    while let (Some(key), Some(value)) = (lines.next(), lines.next()) {
        found.insert(key.to_owned(), value.to_owned());
    }
    found
}

/// The kinds of store to test: the default one, or both if there is enough time.
pub(super) fn kinds(test: &str) -> Vec<testbed::StoreKind> {
    use testbed::StoreKind::{Embedded, Etcd};
    // --long: the tests with Cilium run on both kinds of store.
    if crate::is_long() {
        return vec![Etcd, Embedded];
    }
    println!("{test}: ran 1 of 2 kinds of store (--long runs both)");
    vec![crate::store()]
}

/// A plan for these clusters, with one node each.
pub(super) fn plan(kind: testbed::StoreKind, folder: &Path, names: &[&str]) -> testbed::Plan {
    let mut plan = testbed::Plan { store: kind, ..crate::plan(folder, 3) };
    plan.clusters.retain(|cluster| names.contains(&cluster.name.as_str()));
    for cluster in &mut plan.clusters {
        cluster.nodes.truncate(1);
    }
    plan
}

fn tail(log: &str) -> String {
    log.lines().rev().take(3).collect::<Vec<_>>().join("\n")
}
