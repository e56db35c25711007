//! `/endpoint`: the pods of the node.

use serde::{Deserialize, Serialize};

use crate::{AddressPair, Identity};

/// Prefix of `container_id` for endpoints that were connected by `causeway endpoint add` instead of a container
/// runtime.
pub const BY_HAND: &str = "causeway_";

/// `PUT /endpoint/{id}`: creates an endpoint for a sandbox whose interfaces exist. `{id}` is
/// `container-id:<id>:<interface>`. The agent assigns the ID, and returns the [`Endpoint`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct EndpointChangeRequest {
    /// The container ID of the sandbox.
    pub container_id: String,
    /// The path of its network namespace.
    pub container_netns_path: String,
    /// The name of the interface in the namespace.
    pub container_interface_name: String,
    /// The name of the interface on the host.
    pub interface_name: String,
    /// The index of the interface on the host.
    pub interface_index: u32,
    /// The MAC address of the interface in the pod.
    pub mac: String,
    /// The MAC address of the interface on the host.
    pub host_mac: String,
    /// The pod's addresses.
    pub addressing: AddressPair,
    /// The pod's namespace.
    pub k8s_namespace: String,
    /// The pod's name.
    pub k8s_pod_name: String,
    /// The pod's UID; empty if the container runtime passes none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub k8s_uid: String,
    /// The labels of the pod, as `k8s:key=value`. Used only while there is no Pod object.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub labels: Vec<String>,
    /// The named ports of the pod, as `name:port/protocol`. Used only while there is no Pod object.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub named_ports: Vec<String>,
    /// Ports of the node that lead to the pod, as `[address:]port:port/protocol`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub host_ports: Vec<String>,
    /// What the pod may receive, in bits a second; 0 for no limit.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub ingress_rate: u64,
    /// Likewise what it may send.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub egress_rate: u64,
}

fn is_zero(rate: &u64) -> bool {
    *rate == 0
}

/// An endpoint.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Endpoint {
    /// The ID on this node.
    pub id: u16,
    /// The status.
    pub status: EndpointStatus,
}

/// The status of an endpoint.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct EndpointStatus {
    /// The identity, if already allocated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub identity: Option<Identity>,
    /// External identifiers.
    pub external_identifiers: ExternalIdentifiers,
    /// Its interfaces and addresses.
    pub networking: EndpointNetworking,
    /// The directions in which policy is enforced.
    pub policy: EndpointPolicy,
    /// Cilium's name of its state.
    pub state: String,
    /// Advice for the operator: a sentence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// External identifiers of an endpoint.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct ExternalIdentifiers {
    /// The container ID of the sandbox.
    pub container_id: String,
    /// The pod's namespace.
    pub k8s_namespace: String,
    /// The pod's name.
    pub k8s_pod_name: String,
    /// Namespace and name.
    pub pod_name: String,
}

/// Interfaces and addresses of an endpoint.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct EndpointNetworking {
    /// The addresses, in one element.
    pub addressing: Vec<AddressPair>,
    /// The name of the interface in the pod.
    pub container_interface_name: String,
    /// The name of the interface on the host.
    pub interface_name: String,
    /// The index of the interface on the host.
    pub interface_index: u32,
    /// The MAC address of the interface in the pod.
    pub mac: String,
    /// The MAC address of the interface on the host.
    pub host_mac: String,
}

/// The directions in which policy is enforced for an endpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct EndpointPolicy {
    /// Incoming traffic.
    pub ingress_enforced: bool,
    /// Outgoing traffic.
    pub egress_enforced: bool,
}
