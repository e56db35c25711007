//! A namespace with 1,000 pods is deleted.
//!
//! A small machine cannot run that many containers. So the kubelets run a few of the pods, and refuse the others, for which
//! this scenario makes the sandboxes and calls the plugin. To the agents they are all the same.

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::{Value, json};

use crate::kubernetes::cluster::{Cluster, wait_for_output};
use crate::kubernetes::stage::Stage;
use crate::kubernetes::{traffic, workload};
use crate::{Binaries, Ledger, Pod, PodSpec};

const PODS: usize = 1000;
const WITH_CONTAINERS: usize = 20;
const IDENTITIES: usize = 50;
/// Pods that are removed at the same time.
const AT_ONCE: usize = 8;

pub(super) fn deleted(stage: &mut Stage) -> Result<String> {
    let pods = fill(&stage.east, &stage.plan.run_id, &mut stage.ledger)?;
    wait_for_pods(stage, PODS)?;
    traffic::during(stage, None, |stage| {
        let (east, plugin) = (&stage.east, Binaries::beside_us()?.cni);
        east.kubectl("delete namespace large --wait=false")?;
        let remove = |(node, pod): (usize, Pod)| pod.remove(&plugin, &east.nodes[node].plan);
        let mut pods = pods.into_iter();
        std::thread::scope(|scope| {
            let shares = (0..AT_ONCE).map(|_| pods.by_ref().take(PODS / AT_ONCE).collect::<Vec<_>>());
            let threads: Vec<_> = shares.map(|share| scope.spawn(|| share.into_iter().try_for_each(remove))).collect();
            threads.into_iter().try_for_each(|thread| thread.join().map_err(|_| anyhow!("a plugin's thread died"))?)
        })?;
        east.kubectl("wait namespace/large --for=delete --timeout=5m")?;
        wait_for_pods(stage, 0)?;
        for node in &east.nodes {
            let endpoints = node.causeway("endpoint list -o json")?;
            ensure!(!endpoints.contains("large/"), "{} has endpoints left: {endpoints}", node.plan.name);
        }
        Ok(())
    })
    .map(|counts| format!("{PODS} pods, {WITH_CONTAINERS} of them with containers; {counts}"))
}

/// Creates the pods. Returns those without containers, each with the index of its node.
fn fill(cluster: &Cluster, run_id: &str, ledger: &mut Ledger) -> Result<Vec<(usize, Pod)>> {
    cluster.kubectl("create namespace large")?;
    cluster.shows("-n large get serviceaccounts", "default")?;
    let object = |index: usize| {
        let mut pod = workload::pod_on(cluster, index % 2, "large");
        let labels = json!({"app": format!("app-{}", index % IDENTITIES)});
        pod["metadata"] = json!({"namespace": "large", "name": format!("large-{index}"), "labels": labels});
        if index >= WITH_CONTAINERS {
            pod["spec"]["nodeSelector"] = json!({"refused": "true"});
        }
        pod
    };
    cluster.apply(json!({"apiVersion": "v1", "kind": "List", "items": (0..PODS).map(object).collect::<Value>()}))?;
    let plugin = Binaries::beside_us()?.cni;
    let connect = |index: usize| {
        let spec = PodSpec::new("large", &format!("large-{index}"), "large");
        Ok((index % 2, Pod::add(ledger, &plugin, run_id, &cluster.nodes[index % 2].plan, spec)?))
    };
    (WITH_CONTAINERS..PODS).map(connect).collect()
}

/// Waits until a node of the other cluster knows both addresses of so many pods of the namespace.
fn wait_for_pods(stage: &Stage, count: usize) -> Result<()> {
    let known = || Ok(stage.west.nodes[0].causeway("statedb show ips")?.matches("large/large-").count().to_string());
    wait_for_output("west knows the addresses", known, |known| known == (2 * count).to_string())
        .with_context(|| format!("of {count} pods"))
}
