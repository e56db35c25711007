//! Snapshots of the chart's store. They go through commands in its pods, so the store need not be within reach.

use std::io::Write;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use cli_support::kubernetes::{Cluster, Pod, items};
use cli_support::output::print;
use serde_json::Value;

/// The ConfigMap that lists the members.
const RECORD: &str = "causeway-store-address";
/// The annotation of pods that can pass a snapshot on.
const SINCE_0_4: &str = "causeway/snapshots";
const ASKING: Duration = Duration::from_secs(10);

pub(super) async fn receive(cluster: &Cluster, to: &mut impl Write) -> Result<()> {
    let pods = pods(cluster).await?;
    // A snapshot is most wanted when none is ready.
    let mut running = Vec::new();
    for pod in pods.iter().filter(|pod| runs_store(pod)).map(Pod::of) {
        running.push((revision(cluster, &pod).await, pod));
    }
    let latest = running.into_iter().max_by_key(|(revision, pod)| (pod.is_ready, *revision));
    let (_, pod) =
        latest.with_context(|| format!("no pod of the store runs: see `causeway status {}`", cluster.flags()))?;
    cluster.pipe((&pod, "users"), &["causeway", "kvstore", "snapshot", "save", "-"], tokio::io::empty(), to).await
}

/// `None` if its member does not answer, or has no leader.
async fn revision(cluster: &Cluster, pod: &Pod) -> Option<i64> {
    let status = cluster.exec(pod, "users", &["causeway", "kvstore", "status"], ASKING).await.ok()?.stdout;
    let (_, rest) = status.split_once(", revision ")?;
    rest.split(',').next()?.trim().parse().ok()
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
    let running = pods.iter().filter(|pod| runs_store(pod)).map(Pod::of);
    let pod = running.max_by_key(|pod| pod.is_ready).context(
        "nothing is changed: no pod of the store runs. Delete the Nodes that are lost, and the placer starts one elsewhere",
    )?;
    ensure!(
        force || !pod.is_ready,
        "nothing is changed: the store works. With --force it goes back to revision {revision}, and later writes are lost"
    );
    eprintln!("the store goes on from revision {revision}, on {}; later writes are lost", pod.node);
    let input = tokio::fs::File::open(file).await.with_context(|| format!("open {}", file.display()))?;
    let bytes = format!("--bytes={}", input.metadata().await?.len());
    let name = cluster.config().await?["data"]["cluster-name"].as_str().map(|name| format!("--cluster-name={name}"));
    let mut command = vec!["causeway", "chart", "restore-store", &cluster.namespace, RECORD, &bytes];
    command.extend(name.as_deref());
    cluster.pipe((&pod, "store"), &command, input, &mut std::io::sink()).await?;
    print(&format!(
        "restored. The other members start from it; `causeway status --wait {}` waits for them\n",
        cluster.flags()
    ))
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
