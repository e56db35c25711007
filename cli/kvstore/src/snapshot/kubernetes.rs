//! Snapshots of the chart's store. They go through commands in its pods, so the store need not be within reach.

use std::io::Write;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use api::Healthz;
use cli_support::kubernetes::{AGENT, Cluster, Pod, items};
use cli_support::output::print;
use futures_util::future::join_all;
use serde_json::Value;

use crate::status::Status;

/// The ConfigMap that lists the members.
const RECORD: &str = "causeway-store-address";
/// The annotation of pods that can pass a snapshot on.
const SINCE_0_4: &str = "causeway/snapshots";
/// Agents that are asked whether the store works.
const MAX_AGENTS: usize = 32;
const ASKING: Duration = Duration::from_secs(10);

/// The greatest is the best to take a snapshot from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    has_leader: bool,
    revision: i64,
}

impl Position {
    fn of(status: &Status) -> Self {
        Self { has_leader: status.leader.is_some(), revision: status.revision }
    }
}

pub(super) async fn receive(cluster: &Cluster, to: &mut impl Write) -> Result<()> {
    let pods = pods(cluster).await?;
    // A snapshot is most wanted when none is ready.
    let mut answering = Vec::new();
    for pod in pods.iter().filter(|pod| runs_store(pod)).map(Pod::of) {
        let printed = cluster.exec(&pod, "users", &["causeway", "kvstore", "status", "-o", "json"], ASKING).await;
        if let Ok(status) = printed.and_then(|printed| printed.json::<Status>()) {
            answering.push((Position::of(&status), pod));
        }
    }
    let latest = answering.into_iter().max_by_key(|(position, _)| *position);
    let (position, pod) =
        latest.with_context(|| format!("no member of the store answers: see `causeway status {}`", cluster.flags()))?;
    if !position.has_leader {
        eprintln!("{}", super::WITHOUT_LEADER);
    }
    cluster.pipe((&pod, "users"), &["causeway", "kvstore", "snapshot", "save", "-"], tokio::io::empty(), to).await
}

pub(super) async fn restore(cluster: &Cluster, file: &Path, force: bool) -> Result<()> {
    let revision = tokio::task::block_in_place(|| kvstore_server::snapshot::summary(file))?.revision;
    let pods = pods(cluster).await?;
    let placers = cluster.pods(&cluster.namespace, "k8s-app=causeway-store-placer").await?;
    if cluster.get(&format!("{}/{RECORD}", cluster.path("configmaps"))).await?.is_none() {
        ensure!(
            placers.is_empty(),
            "nothing is changed: the ConfigMap {RECORD} is missing. `helm upgrade` makes it again"
        );
        bail!(
            "nothing is changed: store.address pins this store. First upgrade with --set store.nodeName=NODE,store.address="
        );
    }
    ensure!(placers.iter().any(|pod| pod.is_ready), "nothing is changed: no pod of causeway-store-placer runs");
    let mut running: Vec<Pod> = pods.iter().filter(|pod| runs_store(pod)).map(Pod::of).collect();
    running.sort_by_key(|pod| !pod.is_ready);
    let pod = first_within_reach(cluster, &running).await.context(
        "nothing is changed: no pod of the store runs and answers. Delete the Nodes that are lost, and the placer starts one elsewhere",
    )?;
    ensure!(
        force || !(running.iter().any(|pod| pod.is_ready) || serves_an_agent(cluster).await?),
        "nothing is changed: the store works. With --force it goes back to revision {revision}, and later writes are lost"
    );
    eprintln!("the store goes on from revision {revision}, on {}; later writes are lost", pod.node);
    let input = tokio::fs::File::open(file).await.with_context(|| format!("open {}", file.display()))?;
    let bytes = format!("--bytes={}", input.metadata().await?.len());
    let name = cluster.config().await?["data"]["cluster-name"].as_str().map(|name| format!("--cluster-name={name}"));
    let mut command = vec!["causeway", "chart", "restore-store", &cluster.namespace, RECORD, &bytes];
    command.extend(name.as_deref());
    cluster.pipe((pod, "store"), &command, input, &mut std::io::sink()).await?;
    print(&format!(
        "restored. The other members start from it; `causeway status --wait {}` waits for them. The former data is on {}, in \
         data.before-move\n",
        cluster.flags(),
        pod.node
    ))
}

/// The pod of a node that was cut off a moment ago still counts as ready.
async fn first_within_reach<'a>(cluster: &Cluster, pods: &'a [Pod]) -> Option<&'a Pod> {
    for pod in pods {
        if cluster.exec(pod, "store", &["causeway", "--version"], ASKING).await.is_ok() {
            return Some(pod);
        }
    }
    None
}

/// Members that are cut off from the API server are not ready, and may still have a leader.
async fn serves_an_agent(cluster: &Cluster) -> Result<bool> {
    let agents = cluster.agents().await?;
    let has_quorum = async |pod| {
        let printed = cluster.exec(pod, AGENT, &["causeway", "status", "-o", "json"], ASKING).await;
        let health = printed.and_then(|printed| printed.json::<Healthz>());
        health.is_ok_and(|health| health.kvstore_detail.quorum)
    };
    let asked = agents.iter().filter(|pod| pod.is_ready).take(MAX_AGENTS).map(has_quorum);
    Ok(join_all(asked).await.contains(&true))
}

/// The pods of the store that know these commands.
async fn pods(cluster: &Cluster) -> Result<Vec<Value>> {
    cluster.config().await?;
    let mut pods = cluster.list(&format!("{}?labelSelector=k8s-app%3Dcauseway-store", cluster.path("pods"))).await?;
    pods.retain(|pod| pod["metadata"]["deletionTimestamp"].is_null());
    ensure!(!pods.is_empty(), "context {} has no pod of Causeway's store; for an etcd, use etcdctl", cluster.context);
    pods.retain(|pod| pod["metadata"]["annotations"][SINCE_0_4].is_string());
    ensure!(
        !pods.is_empty(),
        "the store's pods are older than 0.4.0: set store.extraArgs={{--backup-dir=/var/lib/causeway-store/backups}} instead"
    );
    Ok(pods)
}

/// A node that is down still reports running containers, but its pods are marked as not ready, with no reason of the kubelet's.
fn runs_store(pod: &Value) -> bool {
    let ready = items(&pod["status"]["conditions"]).find(|condition| condition["type"] == "Ready");
    let is_reported = ready.is_some_and(|ready| ready["status"] == "True" || ready["reason"] == "ContainersNotReady");
    let mut containers = items(&pod["status"]["containerStatuses"]);
    is_reported && containers.any(|container| container["name"] == "store" && container["state"]["running"].is_object())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Regression: without a majority, the last pod by name gave the snapshot.
    #[test]
    fn a_member_with_a_leader_comes_first_and_then_the_latest() {
        let at = |has_leader, revision| Position { has_leader, revision };
        assert!([at(false, 252), at(false, 263), at(true, 9)].is_sorted_by(|a, b| a < b));
    }
}
