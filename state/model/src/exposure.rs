//! How a Service is reached from outside of its cluster.

use std::{collections::BTreeMap, net::IpAddr};

use crate::{Algorithm, BalancerRequest, ForwardingMode, PortProto, Prefix, Selector};

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Exposure {
    /// The node port of each port that has one.
    pub node_ports: BTreeMap<PortProto, u16>,
    pub external_ips: Vec<IpAddr>,
    /// Addresses of load balancers that pass packets on without changing their destination.
    pub load_balancer_ips: Vec<IpAddr>,
    /// Who may use those; everybody if it is empty.
    pub source_ranges: Vec<Prefix>,
    pub guards_external_ips: bool,
    /// `service.cilium.io/type`: it has no addresses of the other types.
    pub only_type: Option<ExposedType>,
    /// `service.cilium.io/node` or `node-selector`: other nodes do not serve it at all.
    pub only_nodes: Option<Selector>,
    /// `externalTrafficPolicy: Local`: a node uses only its own backends, which then see the client's address.
    pub is_local: bool,
    /// Where a node tells load balancers whether it has a backend.
    pub health_check_port: Option<u16>,
    /// Whether ports without a node port are to get one.
    pub wants_node_ports: bool,
    pub wants_health_check_port: bool,
    /// `loadBalancerClass`.
    pub class: Option<String>,
    /// `None` if pools are not responsible for it.
    pub balancer: Option<BalancerRequest>,
    /// What its annotations ask for.
    pub algorithm: Option<Algorithm>,
    pub mode: Option<ForwardingMode>,
}

/// A type of a Service's addresses. External IPs belong to none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExposedType {
    ClusterIp,
    NodePort,
    LoadBalancer,
}

/// What an operator gives to a Service that lacks it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Assigned {
    pub node_ports: BTreeMap<PortProto, u16>,
    pub health_check_port: Option<u16>,
    pub load_balancer_ips: Vec<IpAddr>,
    /// Why it still lacks something; empty if it does not.
    pub problem: String,
}

impl Exposure {
    pub fn has(&self, kind: ExposedType) -> bool {
        self.only_type.is_none_or(|only| only == kind)
    }

    pub fn wants_balancer_ips(&self) -> bool {
        self.balancer.as_ref().is_some_and(|request| !request.has_ingress)
    }

    /// Fills in what the Service lacks, as far as it still wants it.
    pub fn complete(&mut self, assigned: &Assigned) {
        for (port, node_port) in assigned.node_ports.iter().filter(|_| self.wants_node_ports) {
            self.node_ports.entry(*port).or_insert(*node_port);
        }
        if self.wants_health_check_port {
            self.health_check_port = assigned.health_check_port;
        }
        if self.wants_balancer_ips() {
            self.load_balancer_ips.clone_from(&assigned.load_balancer_ips);
        }
    }
}

impl Assigned {
    /// The ports that it takes on every node.
    pub fn ports(&self) -> impl Iterator<Item = u16> {
        self.node_ports.values().copied().chain(self.health_check_port)
    }
}
