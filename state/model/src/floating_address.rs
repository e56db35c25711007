//! The addresses at a node's own card that its record does not list, such as those of keepalived. Nodes that encrypt publish them.

use std::net::IpAddr;

use crate::{Node, Prefix};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FloatingAddress {
    pub ip: IpAddr,
    /// When the node got it, in milliseconds of Unix time. The record of a node that has died still has the address, so of
    /// several holders the latest counts.
    pub since: u64,
}

/// Which floating addresses of other nodes pods reach only encrypted.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum FloatingCover {
    #[default]
    None,
    AllExcept(Vec<Prefix>),
}

// === impl FloatingAddress ===

impl FloatingAddress {
    /// Its value is `IP@SINCE,...`.
    pub const ANNOTATION: &'static str = "causeway/floating-addresses";
    /// Of one node. kube-vip may put the addresses of all load balancers on one.
    pub const MOST: usize = 256;

    fn parse(text: &str) -> Option<Self> {
        let (ip, since) = text.split_once('@')?;
        Some(Self { ip: ip.parse().ok()?, since: since.parse().ok()? })
    }
}

// === impl FloatingCover ===

impl FloatingCover {
    pub fn covers(&self, ip: IpAddr) -> bool {
        matches!(self, Self::AllExcept(ranges) if !ranges.iter().any(|range| range.contains(ip)))
    }
}

// === impl Node ===

impl Node {
    pub fn floating_addresses(&self) -> impl Iterator<Item = FloatingAddress> + '_ {
        let list = self.annotations.get(FloatingAddress::ANNOTATION).into_iter();
        list.flat_map(|list| list.split(',').take(FloatingAddress::MOST)).filter_map(FloatingAddress::parse)
    }

    pub fn set_floating_addresses(&mut self, all: &[FloatingAddress]) {
        let texts: Vec<String> = all.iter().map(|FloatingAddress { ip, since }| format!("{ip}@{since}")).collect();
        if texts.is_empty() {
            self.annotations.remove(FloatingAddress::ANNOTATION);
        } else {
            self.annotations.insert(FloatingAddress::ANNOTATION.to_owned(), texts.join(","));
        }
    }
}
