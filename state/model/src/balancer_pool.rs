//! Addresses for Services of the type LoadBalancer.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use crate::Selector;

/// A CiliumLoadBalancerIPPool.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BalancerPool {
    /// Both ends of a block have the same family.
    pub blocks: Vec<RangeInclusive<IpAddr>>,
    pub services: Selector,
    /// It gives out no more addresses, but Services keep theirs.
    pub is_disabled: bool,
}

/// What a Service asks of the pools.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BalancerRequest {
    /// Any address will do if it is empty.
    pub ips: Vec<IpAddr>,
    /// Services with the same key may have the same address.
    pub sharing_key: Option<String>,
    /// Other namespaces that it shares with; `*` for all.
    pub shares_with: Vec<String>,
    /// Whether its status has a load balancer.
    pub has_ingress: bool,
    /// The message of the condition [`Self::CONDITION`]. Without one, another controller has written the status.
    pub reported: Option<String>,
}

impl BalancerPool {
    pub fn contains(&self, ip: IpAddr) -> bool {
        self.blocks.iter().any(|block| block.contains(&ip))
    }
}

impl BalancerRequest {
    pub const CONDITION: &'static str = "cilium.io/IPAMRequestSatisfied";
}
