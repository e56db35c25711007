//! Which pods reach which ranges outside through a gateway node.

use std::net::IpAddr;

use crate::{Prefix, Selector};

/// A CiliumEgressGatewayPolicy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EgressPolicy {
    pub sources: Vec<EgressSource>,
    pub destinations: Vec<Prefix>,
    pub excluded: Vec<Prefix>,
    pub gateways: Vec<Gateway>,
}

/// Pods that match `pods`, on a node that matches `nodes`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EgressSource {
    pub pods: Selector,
    pub nodes: Selector,
}

/// Of the nodes that match, the first by name. Without `interface` and `ip`, the device of its default route is used.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Gateway {
    pub nodes: Selector,
    pub interface: Option<String>,
    pub ip: Option<IpAddr>,
}
