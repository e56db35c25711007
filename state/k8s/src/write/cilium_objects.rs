//! Builds CiliumNode, CiliumEndpoint and CiliumIdentity objects, and the annotations of a Node, in Cilium's format.

use std::collections::BTreeMap;
use std::net::IpAddr;

use model::{Labels, Node, NodeName, NumericIdentity, keys};
use serde_json::{Map, Value, json};
use tables::Endpoint;

use super::row::{Action, Write};

/// The label of a CiliumEndpoint by which the agent of its node watches it.
pub(crate) const NODE_LABEL: &str = "causeway/node";

/// The value of that label. The name of a node may be too long for one.
pub(crate) fn node_label(node: &NodeName) -> String {
    crate::short_hash(node.as_str())
}

/// The path of a CiliumNode.
pub fn node_path(name: &str) -> String {
    format!("/apis/cilium.io/v2/ciliumnodes/{name}")
}

/// The path of a CiliumEndpoint.
pub fn endpoint_path(namespace: &str, name: &str) -> String {
    format!("/apis/cilium.io/v2/namespaces/{namespace}/ciliumendpoints/{name}")
}

/// The CiliumNode of a node whose Node object has this UID.
pub fn node(node: &Node, uid: &str) -> Write {
    let addresses = node.addresses.iter().map(|address| json!({"type": address.kind.as_str(), "ip": address.ip}));
    let body = json!({
        "apiVersion": "cilium.io/v2", "kind": "CiliumNode",
        "metadata": {
            "name": node.name.as_str(), "labels": node.labels, "ownerReferences": owner("Node", node.name.as_str(), uid),
        },
        "spec": {
            "addresses": addresses.collect::<Value>(),
            "bootid": &*node.boot_id,
            "health": by_family(node.health_ips()),
            "ipam": {"podCIDRs": node.pod_cidrs().map(|cidr| cidr.to_string()).collect::<Value>()},
        },
    });
    Write { path: node_path(node.name.as_str()).into(), action: Action::Apply, body }
}

/// The annotations of a node's Node object. Those without a value are removed.
pub fn node_annotations(node: &Node) -> Write {
    let body = json!({"metadata": {"annotations": {
        "network.cilium.io/ipv4-pod-cidr": node.ipv4_alloc_cidr.map(|cidr| cidr.to_string()),
        "network.cilium.io/ipv6-pod-cidr": node.ipv6_alloc_cidr.map(|cidr| cidr.to_string()),
        "network.cilium.io/ipv4-cilium-host": node.cilium_internal_ipv4(),
        "network.cilium.io/ipv6-cilium-host": node.cilium_internal_ipv6(),
        "network.cilium.io/ipv4-health-ip": node.ipv4_health_ip,
        "network.cilium.io/ipv6-health-ip": node.ipv6_health_ip,
    }}});
    // The status takes annotations, too, and the right to write it does not include taints.
    Write { path: format!("/api/v1/nodes/{}/status", node.name).into(), action: Action::Patch, body }
}

/// The CiliumEndpoint of a pod whose Pod object has this UID; `None` while it has no identity.
pub fn endpoint(endpoint: &Endpoint, uid: &str, node: &Node) -> Option<Write> {
    let (namespace, name) = (&*endpoint.namespace, &*endpoint.pod_name);
    let ports = endpoint.named_ports.iter();
    let ports = ports.map(|port| json!({"name": &*port.name, "port": port.port, "protocol": port.proto.to_string()}));
    let labels = endpoint.labels.iter().map(ToString::to_string);
    let body = json!({
        "apiVersion": "cilium.io/v2", "kind": "CiliumEndpoint",
        "metadata": {
            "name": name, "namespace": namespace, "labels": {NODE_LABEL: node_label(&node.name)},
            "ownerReferences": owner("Pod", name, uid),
        },
        "status": {
            "id": endpoint.id.0,
            "external-identifiers": {
                "cni-attachment-id": format!("{}:{}", endpoint.container_id, endpoint.container_ifname),
                "container-id": &*endpoint.container_id,
                "k8s-namespace": namespace, "k8s-pod-name": name, "pod-name": format!("{namespace}/{name}"),
            },
            "identity": {"id": endpoint.identity?.get(), "labels": labels.collect::<Value>()},
            "named-ports": ports.collect::<Value>(),
            "networking": {"addressing": [by_family(endpoint.ips())], "node": node.tunnel_ip()?},
            "service-account": &*endpoint.service_account,
            // The other states of an endpoint with an identity last milliseconds, and each would cost a write.
            "state": "ready",
        },
    });
    Some(Write { path: endpoint_path(namespace, name).into(), action: Action::Apply, body })
}

/// The path of a CiliumIdentity.
pub fn identity_path(number: NumericIdentity) -> String {
    format!("/apis/cilium.io/v2/ciliumidentities/{}", number.get())
}

/// A CiliumIdentity.
pub fn identity(number: NumericIdentity, labels: &Labels) -> Value {
    let all = labels.iter().map(|label| (format!("{}:{}", label.source(), label.key()), label.value()));
    let namespace = BTreeMap::from_iter(labels.namespace().map(|namespace| (keys::POD_NAMESPACE, namespace)));
    json!({
        "apiVersion": "cilium.io/v2", "kind": "CiliumIdentity",
        "metadata": {"name": number.get().to_string(), "labels": namespace},
        "security-labels": all.collect::<BTreeMap<_, _>>(),
    })
}

fn owner(kind: &str, name: &str, uid: &str) -> Value {
    json!([{"apiVersion": "v1", "kind": kind, "name": name, "uid": uid}])
}

fn by_family(ips: impl Iterator<Item = IpAddr>) -> Map<String, Value> {
    ips.map(|ip| (if ip.is_ipv4() { "ipv4" } else { "ipv6" }.to_owned(), json!(ip))).collect()
}
