//! The entries of a CiliumBGPAdvertisement.

use std::collections::BTreeSet;

use crate::Selector;

#[derive(Debug, Clone, PartialEq)]
pub struct Advertisement {
    pub what: Advertised,
    pub attributes: Attributes,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Advertised {
    /// The node's pod ranges that are of no CiliumPodIPPool.
    PodCidr,
    /// Its ranges of these pools.
    Pools(Selector),
    Services(ServiceAdvertisement),
    /// The addresses of a device, while it is up.
    Interface(String),
}

#[derive(Debug, Clone, PartialEq)]
pub struct ServiceAdvertisement {
    pub services: Selector,
    pub addresses: Vec<AddressType>,
    /// The lengths to which IPv4 and IPv6 addresses are cut.
    pub aggregation: [Option<u8>; 2],
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AddressType {
    LoadBalancer,
    Cluster,
    External,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Attributes {
    pub communities: BTreeSet<u32>,
    pub large_communities: BTreeSet<[u32; 3]>,
    pub local_preference: Option<u32>,
}

impl Attributes {
    /// With this many of each size, half of a message is left for prefixes.
    pub const MAX_COMMUNITIES: usize = 128;
}
