//! Table `ip-pools`: CiliumPodIPPool objects, from which nodes get the CIDRs for their pods.
//!
//! Written by `k8s`; read by the operator, and by `bgp` for their labels.

use std::sync::Arc;

use model::{Labels, Prefix};
use statedb::Row;

/// A pool of pod addresses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IpPool {
    /// Its name.
    pub name: Arc<str>,
    /// What selectors see: its labels and its name.
    pub labels: Labels,
    /// Its IPv4 ranges.
    pub ipv4: Option<PoolRanges>,
    /// Its IPv6 ranges.
    pub ipv6: Option<PoolRanges>,
}

/// CIDRs, and the size of the blocks that nodes get from them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PoolRanges {
    /// The CIDRs.
    pub cidrs: Vec<Prefix>,
    /// The prefix length of a block.
    pub mask_size: u8,
}

impl IpPool {
    /// The label by which selectors see a pool's name.
    pub const NAME_LABEL: &str = "io.cilium.podippool.name";
}

impl Row for IpPool {
    type Key = Arc<str>;
    const TABLE: &'static str = "ip-pools";
    const COLUMNS: &'static [&'static str] = &["NAME", "IPV4", "IPV6"];

    fn key(&self) -> Arc<str> {
        Arc::clone(&self.name)
    }

    fn cells(&self) -> Vec<String> {
        let family = |ranges: &Option<PoolRanges>| {
            let ranges = ranges.as_ref().map(|ranges| {
                let cidrs = ranges.cidrs.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
                format!("{cidrs} by /{}", ranges.mask_size)
            });
            ranges.unwrap_or_default()
        };
        vec![self.name.to_string(), family(&self.ipv4), family(&self.ipv6)]
    }
}
