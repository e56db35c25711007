//! The Kubernetes objects of a run. Plain hosts read the same ones from a file.

use chaos::{Path, PathKind};
use serde_json::{Value, json};

use crate::layout::Load;

/// Every object has this label. Nothing without it is deleted, or selected by a policy.
pub(crate) const OWNER: &str = "causeway.io/chaos";
pub(crate) const ALLOWED_URL: &str = "/allowed/";

pub(crate) fn object(api_version: &str, kind: &str, namespace: Option<&str>, name: &str) -> Value {
    let mut object =
        json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name, "labels": {OWNER: "true"}}});
    if let Some(namespace) = namespace {
        object["metadata"]["namespace"] = namespace.into();
    }
    object
}

/// Without what only Kubernetes needs.
pub(crate) fn pod(namespace: &str, name: &str) -> Value {
    let mut pod = object("v1", "Pod", Some(namespace), name);
    pod["metadata"]["labels"]["name"] = name.into();
    pod["metadata"]["labels"]["role"] = name.split('-').next().into();
    pod["spec"] = json!({"containers": [{"name": "main"}]});
    pod
}

pub(crate) fn service(namespace: &str, backend: &str, paths: &[(Path, Load)]) -> Value {
    let port = |(path, load): &(Path, Load)| {
        let protocol = if *load == Load::Datagrams { "UDP" } else { "TCP" };
        json!({"name": format!("p{}", path.port), "port": path.port, "targetPort": path.port, "protocol": protocol})
    };
    let ports: Vec<_> = paths.iter().filter(|(path, _)| path.kind == PathKind::Service).map(port).collect();
    let mut service = object("v1", "Service", Some(namespace), "server");
    service["spec"] =
        json!({"selector": {OWNER: "true", "name": backend}, "ports": ports, "ipFamilyPolicy": "PreferDualStack"});
    service
}

/// Unless it `forbids`, it allows every path, also where the cluster's own policies allow nothing by default.
pub(crate) fn policy(namespace: &str, paths: &[(Path, Load)], forbids: bool) -> Value {
    let peers = |roles: &[&str]| {
        json!([{"matchLabels": {OWNER: "true"}, "matchExpressions": [
            {"key": "role", "operator": "In", "values": roles},
            {"key": "io.cilium.k8s.policy.cluster", "operator": "Exists"},
        ]}])
    };
    let from = peers(if forbids { &["client"] } else { &["client", "intruder"] });
    let rule = |(path, load): &(Path, Load)| {
        let protocol = if *load == Load::Datagrams { "UDP" } else { "TCP" };
        let mut ports = json!({"ports": [{"port": path.port.to_string(), "protocol": protocol}]});
        if *load == Load::Requests {
            ports["rules"] = json!({"http": [{"path": format!("{}.*", if forbids { ALLOWED_URL } else { "/" })}]});
        }
        json!({"fromEndpoints": from, "toPorts": [ports]})
    };
    let mut policy = object("cilium.io/v2", "CiliumNetworkPolicy", Some(namespace), "chaos");
    policy["specs"] = json!([
        {"endpointSelector": {"matchLabels": {OWNER: "true", "role": "server"}}, "ingress": Vec::from_iter(paths.iter().map(rule))},
        {"endpointSelector": {"matchLabels": {OWNER: "true"}}, "egress": [{"toEndpoints": peers(&["server"])}]},
    ]);
    policy
}
