//! The Kubernetes objects of the tests. Plain hosts read the same ones from files.

use std::net::IpAddr;

use serde_json::{Value, json};

use super::echo::PORT;
use super::topology::Role;

/// Every object has this label, with the test's namespace as its value. Nothing without it is ever deleted.
pub(super) const OWNER: &str = "causeway.io/connectivity-test";
/// The name of the pods' container, and of the port [`PORT`].
pub(super) const CONTAINER: &str = "main";
pub(super) const PORT_NAME: &str = "http-8080";
/// The port of the Services. It is not that of their backends, so that policy is seen to apply after translation.
pub(super) const SERVICE_PORT: u16 = 80;

pub(super) fn second_namespace(first: &str) -> String {
    format!("{first}-ccnp")
}

/// The namespace of a pod, where `test` is that of `--test-namespace`.
pub(super) fn namespace_of(role: Role, test: &str) -> String {
    if role == Role::Foreign { second_namespace(test) } else { test.to_owned() }
}

/// An object without a namespace.
pub(super) fn object(api_version: &str, kind: &str, name: &str, test: &str) -> Value {
    json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name, "labels": {OWNER: test}}})
}

/// A pod that runs the echo server. Clients run it too, so that connections to them can be tested.
pub(super) fn pod(role: Role, test: &str, external: &[IpAddr]) -> Value {
    let mut pod = object("v1", "Pod", role.name(), test);
    pod["metadata"]["namespace"] = namespace_of(role, test).into();
    let labels = &mut pod["metadata"]["labels"];
    labels["name"] = role.name().into();
    labels["kind"] = if role.is_echo() { "echo" } else { "client" }.into();
    match role {
        Role::Client2 => labels["other"] = "client".into(),
        Role::Client3 => labels["other"] = "client-other-node".into(),
        _ => {}
    }
    let command = ["causeway", "connectivity", "echo", role.name()].map(str::to_owned);
    pod["spec"] = json!({
        "serviceAccountName": role.name(),
        "automountServiceAccountToken": false,
        "terminationGracePeriodSeconds": 1,
        "tolerations": [{"operator": "Exists"}],
        "containers": [{
            "name": CONTAINER,
            "command": command.into_iter().chain(external.iter().map(IpAddr::to_string)).collect::<Vec<_>>(),
            "ports": [{"name": PORT_NAME, "containerPort": PORT}],
            "securityContext": {
                "allowPrivilegeEscalation": false,
                "readOnlyRootFilesystem": true,
                // For ping, and for the DNS server's port.
                "capabilities": {"drop": ["ALL"], "add": ["NET_RAW", "NET_BIND_SERVICE"]},
            },
        }],
    });
    pod
}

/// A Service with one pod as its backend.
pub(super) fn service(name: &str, backend: Role, test: &str, is_global: bool) -> Value {
    let mut service = object("v1", "Service", name, test);
    service["metadata"]["namespace"] = test.into();
    service["metadata"]["annotations"] = json!({"service.cilium.io/global": is_global.to_string()});
    service["spec"] = json!({
        "selector": {"name": backend.name()},
        "ports": [{"name": "http", "port": SERVICE_PORT, "targetPort": PORT, "protocol": "TCP"}],
    });
    service
}

/// An Ingress with a Service of its own, [`ingress_service`], that leads to the Service of the same name.
pub(super) fn ingress(name: &str, test: &str) -> Value {
    let mut ingress = object("networking.k8s.io/v1", "Ingress", name, test);
    ingress["metadata"]["namespace"] = test.into();
    ingress["metadata"]["annotations"] =
        json!({"ingress.cilium.io/loadbalancer-mode": "dedicated", "ingress.cilium.io/service-type": "NodePort"});
    let backend = json!({"service": {"name": name, "port": {"number": SERVICE_PORT}}});
    ingress["spec"] = json!({"ingressClassName": "cilium", "defaultBackend": backend});
    ingress
}

pub(super) fn ingress_service(name: &str) -> String {
    format!("cilium-ingress-{name}")
}
