//! How a Service is reached from outside of its cluster.

use std::{collections::BTreeMap, net::IpAddr};

use crate::{PortProto, Prefix};

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Exposure {
    /// The node port of each port that has one.
    pub node_ports: BTreeMap<PortProto, u16>,
    pub external_ips: Vec<IpAddr>,
    /// Addresses of load balancers that pass packets on without changing their destination.
    pub load_balancer_ips: Vec<IpAddr>,
    /// Who may use those; everybody if it is empty.
    pub source_ranges: Vec<Prefix>,
    /// `externalTrafficPolicy: Local`: a node uses only its own backends, which then see the client's address.
    pub is_local: bool,
    /// Where a node tells load balancers whether it has a backend.
    pub health_check_port: Option<u16>,
}
