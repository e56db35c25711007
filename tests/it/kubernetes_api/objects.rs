//! Creates objects in the source that the cluster has: an API server, or a directory.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testbed::{KubeApiServer, Mesh, PodSpec, wait_until};

pub(super) const PODS: &str = "/api/v1/namespaces/shop/pods";
pub(super) const SERVICES: &str = "/api/v1/namespaces/shop/services";
pub(super) const POLICIES: &str = "/apis/cilium.io/v2/namespaces/shop/ciliumnetworkpolicies";

/// Longer than the back-off of a watch, and than an agent takes to notice a lost sandbox.
pub(super) const WITHIN: Duration = Duration::from_secs(60);

pub(super) fn api(mesh: &Mesh) -> &KubeApiServer {
    &mesh.kubernetes["east"]
}

/// Creates or changes an object. `path` is that of its kind.
pub(super) fn apply(mesh: &Mesh, path: &str, mut object: Value) -> Result<Value> {
    if mesh.plan.kubernetes {
        return api(mesh).apply(path, &object);
    }
    if path.contains("/shop/") {
        object["metadata"]["namespace"] = "shop".into();
    }
    let name = object["metadata"]["name"].as_str().unwrap_or_default();
    mesh.manifests("east")?.write(&file(path, name), &object.to_string())?;
    Ok(object)
}

pub(super) fn delete(mesh: &Mesh, path: &str, name: &str) -> Result<()> {
    match mesh.plan.kubernetes {
        true => api(mesh).delete(&format!("{path}/{name}")),
        false => mesh.manifests("east")?.remove(&file(path, name)),
    }
}

fn file(path: &str, name: &str) -> String {
    format!("{}-{name}.json", path.rsplit('/').next().unwrap_or_default())
}

pub(super) fn create_namespace(mesh: &Mesh) -> Result<()> {
    let named = |kind: &str, name: &str| json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}});
    apply(mesh, "/api/v1/namespaces", named("Namespace", "shop"))?;
    apply(mesh, "/api/v1/namespaces/shop/serviceaccounts", named("ServiceAccount", "default")).map(drop)
}

pub(super) fn pod(node: usize, name: &str, app: &str) -> Value {
    let ports = if app == "exposed" { json!([{"containerPort": 80, "hostPort": 8888}]) } else { json!([]) };
    let annotations =
        if app == "exposed" { json!({"cni.cilium.io/mac-address": "02:00:00:00:00:01"}) } else { json!({}) };
    json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": {"app": app}, "annotations": annotations},
        "spec": {"nodeName": format!("east-{}", node + 1), "containers": [{"name": "main", "image": "none", "ports": ports}]},
    })
}

/// Creates a Pod and connects its sandbox, as a kubelet does.
pub(super) fn start_pod(mesh: &mut Mesh, node: usize, name: &str, app: &str) -> Result<()> {
    let object = mesh.plan.kubernetes.then(|| api(mesh).apply(PODS, &pod(node, name, app))).transpose()?;
    let uid = object.and_then(|object| object["metadata"]["uid"].as_str().map(str::to_owned));
    mesh.add_pod("east", node, PodSpec { uid, ..PodSpec::new("shop", name, app) }).map(drop)
}

/// A policy that lets one application reach `web`.
pub(super) fn policy_for(app: &str) -> Value {
    json!({
        "apiVersion": "cilium.io/v2", "kind": "CiliumNetworkPolicy", "metadata": {"name": "web"},
        "spec": {
            "endpointSelector": {"matchLabels": {"app": "web"}},
            "ingress": [{"fromEndpoints": [{"matchLabels": {"app": app}}]}],
        },
    })
}

/// A policy that the schema accepts, and Causeway refuses.
pub(super) fn invalid_policy() -> Value {
    let mut policy = policy_for("");
    policy["spec"]["ingress"] = json!([{"fromEntities": ["host"], "fromCIDR": ["192.0.2.0/24"]}]);
    policy
}

/// A policy that is in force in part.
pub(super) fn unsupported_policy() -> Value {
    let mut policy = policy_for("");
    policy["spec"]["ingress"] = json!([{"fromGroups": [{"aws": {"region": "eu-west-1"}}]}]);
    policy
}

/// Waits until an output has a text.
pub(super) fn shows<T: ToString>(text: &str, output: impl Fn() -> Result<T>) -> Result<T> {
    wait_until(&format!("{text:?} appears"), WITHIN, || {
        let output = output()?;
        ensure!(output.to_string().contains(text), "{}", output.to_string());
        Ok(output)
    })
}

/// Asks the agent of a node.
pub(super) fn causeway(mesh: &Mesh, node: usize, command: &str) -> Result<String> {
    mesh.causeway(&mesh.cluster("east")?.nodes[node], &command.split(' ').collect::<Vec<_>>())
}
