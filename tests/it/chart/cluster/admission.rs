//! What the pods of a node that was taken over can do with their tokens.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testbed::wait_until;

use super::{CORE, Cluster, NODES};

const WITHIN: Duration = Duration::from_secs(15);
const TAINT: &str = "node.cilium.io/agent-not-ready";

/// Regression: the operator and the placer could change any field of any Node, and the placer could evict any pod.
pub(super) fn no_pod_does_more_than_its_job(cluster: &Cluster) -> Result<()> {
    cluster.install("defaultsOf=0.4.0,annotateK8sNode=true,store.evictable=true")?;
    let taints = json!([{"key": TAINT, "effect": "NoSchedule"}, {"key": "node.kubernetes.io/not-ready", "effect": "NoSchedule"}]);
    let metadata = json!({"name": "other", "labels": {"zone": "a"}});
    cluster
        .api
        .apply(NODES, &json!({"apiVersion": "v1", "kind": "Node", "metadata": metadata, "spec": {"taints": taints}}))?;
    let node = json!({"apiVersion": "cilium.io/v2", "kind": "CiliumNode", "metadata": {"name": "other"}, "spec": {}});
    cluster.api.apply("/apis/cilium.io/v2/ciliumnodes", &node)?;

    // kubectl reads an object before it patches it.
    let kubectl = |line: &str| cluster.api.client("kubectl", &Vec::from_iter(line.split(' ')));
    kubectl("create clusterrole reader --verb=get --resource=nodes,nodes/status,ciliumnodes")?;
    kubectl("create clusterrolebinding reader --clusterrole=reader --group=system:serviceaccounts")?;

    let patch = |object: &str, body: Value| format!("patch {object} other --dry-run=server --type=merge -p {body}");
    let label = |key: &str| patch("node", json!({"metadata": {"labels": {key: "true"}}}));
    let status = |body| patch("node --subresource=status", body);
    let condition = |kind: &str| status(json!({"status": {"conditions": [{"type": kind, "status": "False"}]}}));
    let annotation = json!({"metadata": {"annotations": {"a": "b"}}});
    let post = |pod: &str, kind: &str, version: &str| {
        let file = cluster.api.home.join(format!("{pod}-{kind}"));
        let target = json!({"kind": "Node", "name": "other"});
        let body = json!({"apiVersion": version, "kind": kind, "metadata": {"name": pod}, "target": target});
        std::fs::write(&file, body.to_string())?;
        anyhow::Ok(format!("create --raw {CORE}/pods/{pod}/{} -f {}", kind.to_lowercase(), file.display()))
    };
    let (evict, bind) = (|pod| post(pod, "Eviction", "policy/v1"), |pod| post(pod, "Binding", "v1"));
    for (account, node, command, is_allowed) in [
        ("causeway-operator", "own", patch("node", json!({"spec": {"taints": [taints[1]]}})), true),
        ("causeway-operator", "own", patch("node", json!({"spec": {"taints": [taints[0]]}})), false),
        ("causeway-operator", "own", patch("node", json!({"spec": {"unschedulable": true}})), false),
        ("causeway-operator", "own", label("causeway/store"), false),
        ("causeway-operator", "own", condition("NetworkUnavailable"), true),
        ("causeway-operator", "own", condition("Ready"), false),
        ("causeway-store-placer", "own", label("causeway/store"), true),
        ("causeway-store-placer", "own", label("zone"), false),
        ("causeway-store-placer", "own", patch("node", json!({"spec": {"taints": []}})), false),
        ("causeway-store-placer", "own", evict("causeway-store-1")?, true),
        ("causeway-store-placer", "own", evict("coredns-1")?, false),
        ("causeway-store-placer", "own", bind("causeway-store-1")?, true),
        ("causeway-store-placer", "own", bind("coredns-1")?, false),
        ("causeway", "other", patch("ciliumnode", annotation.clone()), true),
        ("causeway", "own", patch("ciliumnode", annotation.clone()), false),
        ("causeway", "other", status(annotation.clone()), true),
        ("causeway", "own", status(annotation), false),
        ("causeway", "other", status(json!({"metadata": {"labels": {"zone": "b"}}})), false),
    ] {
        let line = format!("{command} --kubeconfig={}", cluster.as_pod(account, node, &json!({}))?);
        wait_until(&format!("`{line}` is allowed: {is_allowed}"), WITHIN, || {
            let said = kubectl(&line).unwrap_or_else(|error| format!("{error:#}"));
            ensure!(said.contains("may only") != is_allowed && (!is_allowed || !said.contains("Forbidden")), "{said}");
            Ok(())
        })?;
    }
    kubectl("delete clusterrole,clusterrolebinding reader")?;
    cluster.api.delete("/apis/cilium.io/v2/ciliumnodes/other")?;
    cluster.api.delete(&format!("{CORE}/pods"))?;
    cluster.api.delete(&format!("{NODES}/other"))
}
