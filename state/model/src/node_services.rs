//! The TCP ports that a node's own services need. Envoy must leave them free, also while such a service is down.

use std::ops::{Range, RangeInclusive};

/// From these, each agent takes ports for the listeners of rules and Services.
pub const ENVOYS_OWN_PORTS: Range<u16> = 10_000..30_000;

const PORTS: [(RangeInclusive<u16>, &str); 5] = [
    (10010..=10010, "containerd"),
    (10248..=10260, "the kubelet, kube-proxy and Kubernetes' control plane"),
    (12379..=12381, "the store"),
    (12479..=12479, "the clustermesh API server"),
    (16443..=16443, "MicroK8s' API server"),
];

/// Who needs this port on a node.
pub fn node_service_at(port: u16) -> Option<&'static str> {
    PORTS.iter().find(|(ports, _)| ports.contains(&port)).map(|(_, owner)| *owner)
}
