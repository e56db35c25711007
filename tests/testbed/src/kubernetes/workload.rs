//! The applications of the stage: each node has a pod `web`, a `client` that may reach it, and an `intruder` that may not.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::cluster::{Cluster, SETTLE};
use crate::{Pod, server, wait_until};

/// A pod that tells every TCP client its name.
pub(super) fn pod(name: &str) -> Value {
    let command = ["busybox", "nc", "-ll", "-p", &server::PORT.to_string(), "-e", "busybox", "hostname"];
    json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": {"app": name}},
        "spec": {
            "terminationGracePeriodSeconds": 1, "automountServiceAccountToken": false, "dnsPolicy": "Default",
            "containers": [{"name": "main", "image": "localhost/busybox:1", "command": command}],
        },
    })
}

/// A pod on a node of a cluster.
pub fn pod_on(cluster: &Cluster, node: usize, name: &str) -> Value {
    let mut pod = pod(name);
    pod["spec"]["nodeName"] = cluster.nodes[node].plan.name.as_str().into();
    pod
}

/// A Deployment with a pod on each of two nodes.
pub(super) fn deployment(app: &str) -> Value {
    let (selector, mut spec) = (json!({"matchLabels": {"app": app}}), pod(app)["spec"].take());
    spec["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"] =
        json!([{"labelSelector": selector, "topologyKey": "kubernetes.io/hostname"}]);
    json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": app},
        "spec": {"replicas": 2, "selector": selector, "template": {"metadata": {"labels": {"app": app}}, "spec": spec}},
    })
}

/// A Service for the pods `web`.
pub(super) fn service(name: &str, is_global: bool) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Service",
        "metadata": {"name": name, "annotations": {"service.cilium.io/global": is_global.to_string()}},
        "spec": {"selector": {"app": "web"}, "ports": [{"port": server::PORT}]},
    })
}

/// Lets only the clients of any cluster reach an application.
pub(super) fn policy(app: &str) -> Value {
    let any_cluster = json!([{"key": "io.cilium.k8s.policy.cluster", "operator": "Exists"}]);
    json!({
        "apiVersion": "cilium.io/v2", "kind": "CiliumNetworkPolicy", "metadata": {"name": app},
        "spec": {
            "endpointSelector": {"matchLabels": {"app": app}},
            "ingress": [{"fromEndpoints": [{"matchLabels": {"app": "client"}, "matchExpressions": any_cluster}]}],
        },
    })
}

/// Returns the name of the pod that answers.
pub(super) fn ask(from: &Pod, to: IpAddr) -> Result<String> {
    server::ask(from, SocketAddr::new(to, server::PORT), Duration::from_secs(1))
}

/// Waits until a pod reaches another over both address families.
pub(super) fn reaches(from: &Pod, to: &Pod) -> Result<()> {
    wait_until(&format!("{} on {} reaches {} on {}", from.spec.name, from.node, to.spec.name, to.node), SETTLE, || {
        let names = [ask(from, to.ip(false))?, ask(from, to.ip(true))?];
        ensure!(names.iter().all(|name| *name == to.spec.name), "{names:?} answer");
        Ok(())
    })
}

/// Waits until a pod no longer reaches another.
pub(super) fn is_kept_out(from: &Pod, to: &Pod) -> Result<()> {
    wait_until(&format!("{} is kept out of {}", from.spec.name, to.spec.name), SETTLE, || {
        ensure!(ask(from, to.ip(false)).is_err(), "it gets an answer");
        Ok(())
    })
}

/// Starts a pod with new labels and a new policy on the second node, and checks both from the first.
pub(super) fn try_new_pod(cluster: &Cluster, name: &str) -> Result<()> {
    cluster.apply(policy(name))?;
    cluster.apply(pod_on(cluster, 1, name))?;
    let pod = &cluster.pods(name, 1)?[0];
    reaches(&cluster.pods("client", 2)?[0], pod)?;
    is_kept_out(&cluster.pods("intruder", 2)?[0], pod)
}

/// Removes pods and policies by name.
pub(super) fn remove(cluster: &Cluster, names: &str) -> Result<()> {
    cluster.kubectl(&format!("delete pods,ciliumnetworkpolicies {names} --ignore-not-found")).map(drop)
}
