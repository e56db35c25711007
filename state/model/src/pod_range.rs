//! Pod CIDRs, with the names of their pools.

use std::{collections::BTreeMap, sync::Arc};

use crate::{IpFamily, Prefix};

/// The default pool.
pub const DEFAULT_POOL: &str = "default";

/// A pod CIDR of a node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct PodRange {
    pub pool: Arc<str>,
    pub cidr: Prefix,
}

/// How many addresses a node needs from each pool.
pub type RangeDemand = BTreeMap<Arc<str>, Wanted>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Wanted {
    pub ipv4: u32,
    pub ipv6: u32,
}

// === impl PodRange ===

impl PodRange {
    pub fn new(pool: &str, cidr: Prefix) -> Self {
        Self { pool: pool.into(), cidr }
    }
}

// === impl Wanted ===

impl Wanted {
    pub fn of(self, family: IpFamily) -> u32 {
        if family == IpFamily::Ipv4 { self.ipv4 } else { self.ipv6 }
    }
}
