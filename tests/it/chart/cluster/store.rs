//! The chart's store finds a node, and its clients find the store.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use testbed::Binaries;

use super::{APPS, CORE, Cluster, NODES};

/// The cluster has no control-plane Node, as managed ones. Earlier charts pinned every store like this one.
pub(super) fn a_pinned_store_stays_with_its_data(cluster: &Cluster) -> Result<()> {
    let plan = cluster.mesh.cluster("east")?;
    plan.nodes.iter().try_for_each(|node| cluster.node(&node.name, &node.ipv4.to_string()))?;
    cluster.install(&format!("store.address={}", plan.nodes[1].ipv4))?;
    let pod = || {
        anyhow::Ok(cluster.api.get(&format!("{APPS}/deployments/causeway-store"))?["spec"]["template"]["spec"].take())
    };
    ensure!(pod()?["nodeName"] == "east-2");
    // The first upgrade may fail before any pod has started.
    for replicas in [1, 2] {
        cluster.install(&format!("operator.replicas={replicas}"))?;
    }
    ensure!(pod()?["nodeName"].is_null() && pod()?["nodeSelector"] == json!({"causeway/store": "true"}));
    ["causeway-store", "causeway-store-placer"].iter().try_for_each(|account| cluster.api.log_in(account))?;
    is_placed_on(cluster, "east-2")
}

pub(super) fn the_store_moves_when_its_node_is_gone(cluster: &Cluster) -> Result<()> {
    let (plan, folder) = (cluster.mesh.cluster("east")?, tempfile::tempdir()?);
    serves(cluster, 1, &folder.path().join("second"))?;
    cluster.api.delete(&format!("{NODES}/east-2"))?;
    is_placed_on(cluster, "east-1")?;

    let first = folder.path().join("first");
    std::fs::create_dir_all(first.join("data/stale"))?;
    serves(cluster, 0, &first)?;
    ensure!(first.join("data.before-move/stale").exists(), "the store has started from old data");
    // A new pod on the same node, whose Node has none of the machine's addresses.
    cluster.node("east-1", "203.0.113.9")?;
    testbed::run(&plan.nodes[0].netns, &["ip", "route", "replace", "default", "via", &plan.nodes[1].ipv4.to_string()])?;
    std::fs::remove_file(first.join("store.address"))?;
    serves(cluster, 0, &first)?;
    ensure!(first.join("data.before-move/stale").exists(), "the store has lost its data without a move");

    cluster.node("east-2", &plan.nodes[1].ipv4.to_string())?;
    cluster.install("operator.replicas=1")?;
    is_placed_on(cluster, "east-1")?;
    is_announced(cluster, 0)
}

fn is_placed_on(cluster: &Cluster, name: &str) -> Result<()> {
    let container = cluster.container("causeway-store-placer", 0)?;
    let words: Vec<Vec<String>> = serde_json::from_value(json!([container["command"], container["args"], ["--once"]]))?;
    cluster.run("causeway-store-placer", &words.iter().flatten().skip(2).map(String::as_str).collect::<Vec<_>>())?;
    let labelled = cluster.api.get(&format!("{NODES}?labelSelector=causeway/store"))?;
    let names: Vec<_> =
        labelled["items"].as_array().into_iter().flatten().map(|node| &node["metadata"]["name"]).collect();
    ensure!(names == [name], "the store would run on {names:?}, not on {name}");
    Ok(())
}

/// Runs the command of the store's container on a node, until the store answers at that node's address.
fn serves(cluster: &Cluster, index: usize, folder: &Path) -> Result<()> {
    let node = &cluster.mesh.cluster("east")?.nodes[index];
    std::fs::create_dir_all(folder)?;
    let command: Vec<String> = serde_json::from_value(cluster.container("causeway-store", 0)?["command"].take())?;
    let command = command[1..].join(" ").replace("/etc/causeway/announced", &folder.to_string_lossy());
    let script = format!(
        "K8S_NODE_NAME={} {} {command} --k8s-kubeconfig-path={} --data-dir={}/data -- --auto-tls &
         curl -sSk --noproxy '*' --retry 20 --retry-delay 1 --retry-connrefused https://{}:12379/health
         kill $!; wait",
        node.name,
        Binaries::beside_us()?.causeway.display(),
        cluster.api.kubeconfig("causeway-store"),
        folder.display(),
        node.ipv4,
    );
    let answer = testbed::run(&node.netns, &["sh", "-c", &script])?;
    ensure!(answer.contains(r#""health":"true""#), "the store does not answer: {answer}");
    is_announced(cluster, index)
}

fn is_announced(cluster: &Cluster, index: usize) -> Result<()> {
    let record = cluster.api.get(&format!("{CORE}/configmaps/causeway-store-address"))?;
    let address = record["data"]["store.address"].as_str().context("clients do not find the store")?;
    ensure!(address == cluster.mesh.cluster("east")?.nodes[index].ipv4.to_string(), "clients are sent to {address}");
    Ok(())
}
