//! Examines a Kubernetes cluster from the pods of its agents and its mirrors. It needs no store.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use api::{Examination, RemoteCluster};
use cli_support::kubernetes::{AGENT, Cluster, Pod};
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};

use super::fixes::Platform;
use super::{silent, stores};
use crate::troubleshoot::Report;

/// Commands that run at the same time. Each is a connection through the API server.
const AT_ONCE: usize = 128;
/// The name of a mirror's container, and the directory of its client files in the chart.
const MIRROR: (&str, &str) = ("kvstoremesh", "/etc/causeway/mesh");

pub(super) async fn examine(cluster: &Cluster, limit: Duration) -> Result<Vec<Examination>> {
    let Cluster { context, namespace, .. } = cluster;
    let agents = cluster.agents().await?;
    ensure!(
        !agents.is_empty(),
        "context {context} has no agents in namespace {namespace}: --namespace chooses another"
    );
    let command = ["causeway", "doctor", "--this-node", "--output=json"];
    let ask = async |pod| cluster.exec(pod, AGENT, &command, limit).await?.json::<Examination>();
    let answers: Vec<_> = stream::iter(&agents).map(ask).buffered(AT_ONCE).collect().await;
    let config = cluster.get(&format!("{}/causeway-config", cluster.path("configmaps"))).await?.unwrap_or_default();
    let name = config["data"]["cluster-name"].as_str().unwrap_or(context);
    let kubectl = format!("kubectl {}", cluster.flags());
    let examination = |(pod, answer): (&Pod, Result<Examination>)| match answer {
        Ok(answer) => Examination { cluster: name.to_owned(), node: pod.node.clone(), ..answer },
        Err(error) => {
            let fix =
                format!("{kubectl} delete pod {}    # `logs` in place of `delete pod` says what is wrong", pod.name);
            silent(name, &pod.node, &format!("it does not answer: {error:#}"), &fix)
        }
    };
    let mut all: Vec<_> = agents.iter().zip(answers).map(examination).collect();

    let served: BTreeSet<_> = agents.iter().map(|pod| pod.node.as_str()).collect();
    let nodes = cluster.list("/api/v1/nodes").await?;
    let nodes = nodes.iter().filter_map(|node| node["metadata"]["name"].as_str()).filter(|node| !served.contains(node));
    let fix = format!("{kubectl} describe daemonset/causeway    # its tolerations and node selector must fit the node");
    all.extend(nodes.map(|node| silent(name, node, "it has no agent's pod", &fix)));

    let mirrors = mirrors(cluster).await?;
    let examined = join_all(mirrors.iter().map(|pod| mirror(cluster, name, pod, limit))).await;
    all.extend(mirrors.iter().zip(examined).map(|(pod, examined)| {
        let fix = format!("{kubectl} delete pod {}", pod.name);
        examined
            .unwrap_or_else(|error| silent(name, &pod.name, &format!("its mirror does not answer: {error:#}"), &fix))
    }));
    Ok(all)
}

/// The pods of the API server, if they have a mirror.
async fn mirrors(cluster: &Cluster) -> Result<Vec<Pod>> {
    let path = format!("/apis/apps/v1/namespaces/{}/deployments/clustermesh-apiserver", cluster.namespace);
    let deployment = cluster.get(&path).await?.unwrap_or_default();
    let mut containers = deployment["spec"]["template"]["spec"]["containers"].as_array().into_iter().flatten();
    match containers.any(|container| container["name"] == MIRROR.0) {
        true => cluster.pods(&cluster.namespace, "k8s-app=clustermesh-apiserver").await,
        false => Ok(Vec::new()),
    }
}

/// Agents that read a mirror never connect to a remote cluster, so only the mirror sees why that fails.
async fn mirror(cluster: &Cluster, name: &str, pod: &Pod, limit: Duration) -> Result<Examination> {
    let run = async |words: &[&str]| {
        let command = [&["causeway", "clustermesh-apiserver", "kvstoremesh-dbg", "--output=json"], words].concat();
        cluster.exec(pod, MIRROR.0, &command, limit).await
    };
    let states: Vec<RemoteCluster> = run(&["status"]).await?.json()?;
    let check = async |state: &RemoteCluster| {
        run(&["troubleshoot", "--clustermesh-config", MIRROR.1, "--", &state.name]).await?.json::<Vec<Report>>()
    };
    let reports: Vec<_> = stream::iter(&states).map(check).buffered(AT_ONCE).collect().await;
    let reports: Vec<_> = reports.into_iter().collect::<Result<Vec<_>>>()?.into_iter().flatten().collect();
    Ok(Examination {
        cluster: name.to_owned(),
        node: pod.name.clone(),
        findings: stores::remotes(name, &reports, &states, &Platform::Kubernetes(cluster.namespace.clone())),
        remotes: states.into_iter().map(|state| state.name).collect(),
        probed: 0,
        manifests: Default::default(),
    })
}
