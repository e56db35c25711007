//! The node for which frontends are computed.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use model::{AddressKind, Backend, Balancing, ClusterName, Defaults, Labels, NewDefault, NodeName, Prefix, Source};
use statedb::Reader;
use tables::NodeRow;
use tokio::sync::watch;

/// Where only the node's own processes reach node ports and host ports.
pub(crate) const LOOPBACK: [IpAddr; 2] = [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];

/// Where to read this node, and what its options turn on.
pub struct OwnNode {
    /// All nodes.
    pub nodes: Reader<NodeRow>,
    /// The key of this node in the table.
    pub key: (ClusterName, NodeName),
    /// Whether services may prefer near backends.
    pub follows_topology: bool,
    /// Addresses that its record does not have, at which node ports and host ports are served too.
    pub floating_ips: watch::Receiver<Vec<IpAddr>>,
    /// If there are any, those ports are served only at addresses within them.
    pub port_ranges: Vec<Prefix>,
    /// Whether node ports are served, and external IPs and addresses of load balancers to others than its pods.
    pub serves_outside: bool,
    /// Whether cluster IPs are served to them too.
    pub serves_cluster_ips: bool,
    /// Whether the host ports of its pods are served.
    pub serves_host_ports: bool,
    /// How they are served.
    pub balancing: Balancing,
    /// The release whose defaults the node has.
    pub defaults: Defaults,
}

/// What frontends need to know of their node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Location {
    /// The node's name.
    pub node: String,
    /// The node's zone, if it has one.
    pub zone: Option<String>,
    /// Its labels.
    pub labels: Labels,
    /// The ranges of its pods.
    pub pod_cidrs: Vec<Prefix>,
    /// Its own addresses, at which node ports are served.
    pub ips: Vec<IpAddr>,
    /// As in [`OwnNode`].
    pub floating_ips: Vec<IpAddr>,
    /// As in [`OwnNode`].
    pub port_ranges: Vec<Prefix>,
    /// As in [`OwnNode`].
    pub serves_host_ports: bool,
    /// As in [`OwnNode`].
    pub follows_topology: bool,
    /// As in [`OwnNode`].
    pub serves_outside: bool,
    /// As in [`OwnNode`].
    pub serves_cluster_ips: bool,
    /// As in [`OwnNode`].
    pub balancing: Balancing,
    /// As in [`OwnNode`].
    pub defaults: Defaults,
}

// === impl OwnNode ===

impl OwnNode {
    pub(crate) fn location(&self) -> Location {
        let Self { follows_topology, serves_outside, serves_cluster_ips, serves_host_ports, .. } = *self;
        let mut here = Location {
            node: self.key.1.to_string(),
            follows_topology,
            serves_outside,
            serves_cluster_ips,
            serves_host_ports,
            floating_ips: self.floating_ips.borrow().clone(),
            port_ranges: self.port_ranges.clone(),
            balancing: self.balancing.clone(),
            defaults: self.defaults,
            ..Location::default()
        };
        if let Some(NodeRow { node }) = self.nodes.snapshot().get(&self.key).map(|row| &**row) {
            here.zone = node.labels.get(model::ZONE).filter(|zone| !zone.is_empty()).cloned();
            here.labels = Labels::of_object(&node.labels);
            here.pod_cidrs = node.pod_cidrs().collect();
            here.ips = node.ips(AddressKind::InternalIp).chain(node.ips(AddressKind::ExternalIp)).collect();
        }
        here
    }
}

// === impl Location ===

impl Location {
    /// Where node ports and host ports are served.
    pub(crate) fn port_addresses(&self) -> Vec<IpAddr> {
        let is_meant =
            |ip: &IpAddr| self.port_ranges.is_empty() || self.port_ranges.iter().any(|range| range.contains(*ip));
        let further = self.floating_ips.iter().filter(|ip| !self.ips.contains(ip));
        let loopback = LOOPBACK.into_iter().filter(|_| self.serves_loopback());
        self.ips.iter().chain(further).copied().filter(is_meant).chain(loopback).collect()
    }

    /// Under 0.2.0 the node's own programs may have those ports there. It had no host ports beside kube-proxy.
    pub(crate) fn serves_loopback(&self) -> bool {
        self.defaults.have(NewDefault::AllDevices) || (self.serves_host_ports && !self.serves_outside)
    }

    /// Whether a backend runs on this node. Only EndpointSlices name the node, and another cluster may use the same names.
    pub(crate) fn hosts(&self, backend: &Backend) -> bool {
        let ip = backend.addr.ip;
        let by_address = || self.ips.contains(&ip) || self.pod_cidrs.iter().any(|cidr| cidr.contains(ip));
        backend.source != Source::ClusterMesh
            && backend.place.node.as_ref().map_or_else(by_address, |node| *node == self.node)
    }
}
