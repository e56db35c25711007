//! Collects the diagnostics of a Kubernetes cluster: its objects, the logs of Causeway's pods, and the archive of each node.
//!
//! A broken cluster is the reason to run this, so whatever cannot be had becomes a file that says why. Secrets and Helm
//! values are never collected, and of other pods only where they run.

use std::io::{Read, Write};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cli_support::kubernetes::{AGENT, Cluster, PART_OF, Pod, items};
use futures_util::{StreamExt, stream};
use serde_json::{Value, json};

use super::archive::Archive;
use super::redact::{GONE, is_secret};
use crate::cluster_status;

/// Pods that are asked at the same time. Their answers are in memory.
const AT_ONCE: usize = 8;
/// Time limit for the archive of one node.
const NODE: Duration = Duration::from_secs(180);
/// Size limit for the archive of one node, after it is unpacked.
const MAX_UNPACKED: u64 = 512 << 20;
/// Lines at the end of each log.
const LOG_LINES: usize = 20_000;

/// The lists of the whole cluster.
const LISTS: [&str; 15] = [
    "/api/v1/nodes",
    "/api/v1/namespaces",
    "/api/v1/services",
    "/api/v1/events",
    "/apis/discovery.k8s.io/v1/endpointslices",
    "/apis/networking.k8s.io/v1/networkpolicies",
    "/apis/cilium.io/v2/ciliumnetworkpolicies",
    "/apis/cilium.io/v2/ciliumclusterwidenetworkpolicies",
    "/apis/cilium.io/v2/ciliumnodes",
    "/apis/cilium.io/v2/ciliumendpoints",
    "/apis/cilium.io/v2/ciliumidentities",
    "/apis/cilium.io/v2/ciliumegressgatewaypolicies",
    "/apis/cilium.io/v2/ciliumloadbalancerippools",
    "/apis/multicluster.x-k8s.io/v1alpha1/serviceexports",
    "/apis/multicluster.x-k8s.io/v1alpha1/serviceimports",
];

/// The paths of the objects that are collected.
pub(super) fn lists(cluster: &Cluster) -> Vec<String> {
    let apps =
        ["daemonsets", "deployments"].map(|kind| format!("/apis/apps/v1/namespaces/{}/{kind}", cluster.namespace));
    let ours = apps.into_iter().chain([cluster.path("pods")]).map(|path| format!("{path}?{PART_OF}"));
    let config = format!("{}?fieldSelector=metadata.name%3Dcauseway-config", cluster.path("configmaps"));
    ours.chain([config]).chain(LISTS.map(str::to_owned)).collect()
}

/// Causeway's pods on some nodes, or on all.
pub(super) async fn pods(cluster: &Cluster, nodes: &[String]) -> Result<Vec<Value>> {
    cluster.config().await?;
    let mut pods = cluster.list(&format!("{}?{PART_OF}", cluster.path("pods"))).await?;
    for node in nodes {
        ensure!(
            pods.iter().any(|pod| pod["spec"]["nodeName"] == *node),
            "--node-list: Causeway has no pod on {node:?}"
        );
    }
    pods.retain(|pod| nodes.is_empty() || nodes.contains(&Pod::of(pod).node));
    Ok(pods)
}

pub(super) async fn collect(cluster: &Cluster, pods: &[Value], archive: &mut Archive<impl Write>) -> Result<()> {
    let mut files = vec![("status.txt".to_owned(), cluster_status::read(cluster).await.map(|it| it.text(true)))];
    files.push(("kubernetes/version.json".to_owned(), cluster.text("/version").await));
    for path in lists(cluster) {
        let kind = path.split('?').next().and_then(|path| path.rsplit('/').next()).unwrap_or_default();
        files.push((format!("kubernetes/{kind}.json"), cluster.list(&path).await.map(without_secrets)));
    }
    files.push(("kubernetes/all-pods.txt".to_owned(), cluster.list("/api/v1/pods").await.map(|pods| overview(&pods))));
    add(archive, files)?;
    let mut answers = stream::iter(pods).map(|pod| of_pod(cluster, pod)).buffer_unordered(AT_ONCE);
    while let Some((logs, node)) = answers.next().await {
        add(archive, logs)?;
        let Some((node, packed)) = node else { continue };
        if let Err(error) = packed.and_then(|packed| unpack(&node, &packed, archive)) {
            eprintln!(
                "warning: the archive lacks the agent of {node}: {}",
                cli_support::output::complaint(error.root_cause())
            );
            add(archive, vec![(format!("nodes/{node}/agent"), Err(error))])?;
        }
    }
    Ok(())
}

type File = (String, Result<String>);

fn add(archive: &mut Archive<impl Write>, files: Vec<File>) -> Result<()> {
    let file = |(name, content): File| match content {
        Ok(text) => (name, text.into_bytes()),
        Err(error) => (format!("{name}.error"), format!("{error:#}\n").into_bytes()),
    };
    archive.add(&files.into_iter().map(file).collect::<Vec<_>>())
}

/// Its logs, and for an agent the name and the archive of its node.
async fn of_pod(cluster: &Cluster, object: &Value) -> (Vec<File>, Option<(String, Result<Vec<u8>>)>) {
    let (pod, status) = (Pod::of(object), &object["status"]);
    let mut logs = Vec::new();
    for container in items(&status["initContainerStatuses"]).chain(items(&status["containerStatuses"])) {
        let name = container["name"].as_str().unwrap_or_default();
        let has_ended = container["restartCount"].as_u64().is_some_and(|count| count > 0);
        for (suffix, previous) in [("", false), ("-previous", true)].into_iter().filter(|it| has_ended || !it.1) {
            let query = format!("container={name}&previous={previous}&tailLines={LOG_LINES}");
            let log = cluster.text(&format!("{}/{}/log?{query}", cluster.path("pods"), pod.name)).await;
            logs.push((format!("logs/{}/{name}{suffix}.log", pod.name), log));
        }
    }
    if object["metadata"]["labels"]["k8s-app"] != "causeway" || pod.node.is_empty() {
        return (logs, None);
    }
    let printed = cluster.exec(&pod, AGENT, &["causeway", "bugtool", "--tmp=-"], NODE).await;
    (logs, Some((pod.node, printed.and_then(|printed| printed.bytes()))))
}

fn unpack(node: &str, packed: &[u8], archive: &mut Archive<impl Write>) -> Result<()> {
    let mut files = tar::Archive::new(flate2::read::GzDecoder::new(packed).take(MAX_UNPACKED));
    for file in files.entries()? {
        let (mut file, mut content) = (file.context("its archive is damaged")?, Vec::new());
        file.read_to_end(&mut content)?;
        let name = file.path()?.iter().skip(1).collect::<std::path::PathBuf>();
        ensure!(name.iter().all(|part| part != ".."), "its archive has the name {name:?}");
        archive.add_redacted(&format!("nodes/{node}/{}", name.display()), &content)?;
    }
    Ok(())
}

fn without_secrets(mut objects: Vec<Value>) -> String {
    fn scrub(value: &mut Value) {
        if value["name"].as_str().is_some_and(is_secret) && value["value"].is_string() {
            value["value"] = json!(GONE);
        }
        match value {
            Value::Object(fields) => {
                fields.retain(|key, _| key != "managedFields" && !key.ends_with("last-applied-configuration"));
                fields.values_mut().for_each(scrub);
            }
            Value::Array(items) => items.iter_mut().for_each(scrub),
            _ => {}
        }
    }
    objects.iter_mut().for_each(scrub);
    format!("{:#}\n", Value::from(objects))
}

fn overview(pods: &[Value]) -> String {
    let fields = ["/metadata/namespace", "/metadata/name", "/status/phase", "/status/podIP", "/spec/nodeName"];
    let cell = |pod: &Value, field| pod.pointer(field).and_then(Value::as_str).unwrap_or_default().to_owned();
    let rows = pods.iter().map(|pod| fields.iter().map(|field| cell(pod, field)).collect());
    cli_support::output::columns(&["NAMESPACE", "NAME", "PHASE", "IP", "NODE"], rows, None)
}
