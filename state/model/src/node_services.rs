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

/// Envoy takes none of these by itself, but a namespace could ask for them.
const RESERVED: [(RangeInclusive<u16>, &str); 10] = [
    (22..=22, "SSH"),
    (179..=179, "BGP"),
    (2379..=2381, "etcd or the store"),
    (4240..=4250, "health probes, Hubble and mutual authentication"),
    (6443..=6443, "Kubernetes' API server"),
    (9234..=9234, "the operator's health check"),
    (9879..=9889, "the health checks of the agent and the clustermesh API server"),
    (9962..=9968, "metrics"),
    (ENVOYS_OWN_PORTS.start..=ENVOYS_OWN_PORTS.end - 1, "Envoy's own listeners, as are all from 10000 to 29999"),
    (30_000..=32_767, "node ports, as are all from 30000 to 32767"),
];

/// Why no Ingress or Gateway of a new installation gets this port of the nodes.
pub fn node_port_reserved_for(port: u16) -> Option<&'static str> {
    RESERVED.iter().find(|(ports, _)| ports.contains(&port)).map(|(_, owner)| *owner)
}

/// Who needs this port on a node.
pub fn node_service_at(port: u16) -> Option<&'static str> {
    PORTS.iter().find(|(ports, _)| ports.contains(&port)).map(|(_, owner)| *owner)
}
