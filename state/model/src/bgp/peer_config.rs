//! A CiliumBGPPeerConfig.

use crate::{IpFamily, Prefix, Selector};

#[derive(Debug, Clone, PartialEq)]
pub struct PeerConfig {
    pub port: u16,
    /// The device whose address is the session's source.
    pub source_interface: Option<String>,
    pub connect_retry_secs: u32,
    pub hold_secs: u16,
    pub keepalive_secs: u16,
    /// The name of the Secret with the password.
    pub secret: Option<String>,
    /// With graceful restart: how long the peer keeps our routes.
    pub restart_secs: Option<u16>,
    /// The TTL for a peer in another AS.
    pub multihop: u8,
    pub bfd: Option<Bfd>,
    /// At least one, and each once.
    pub families: Vec<Family>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bfd {
    pub transmit_millis: u32,
    pub receive_millis: u32,
    pub multiplier: u8,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Family {
    pub family: IpFamily,
    /// Selects CiliumBGPAdvertisements; without it nothing is advertised.
    pub advertisements: Option<Selector>,
    /// A peer that sends more loses its session.
    pub max_prefixes: Option<u32>,
    /// Which received routes the kernel gets.
    pub import: Vec<ImportRule>,
}

/// The prefixes within a range that have one of these lengths.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ImportRule {
    pub range: Prefix,
    pub min_length: u8,
    pub max_length: u8,
}

impl Default for PeerConfig {
    /// Cilium's defaults.
    fn default() -> Self {
        let family = |family| Family { family, advertisements: None, max_prefixes: None, import: Vec::new() };
        Self {
            port: 179,
            source_interface: None,
            connect_retry_secs: 120,
            hold_secs: 90,
            keepalive_secs: 30,
            secret: None,
            restart_secs: None,
            multihop: 1,
            bfd: None,
            families: IpFamily::ALL.map(family).into(),
        }
    }
}

impl Family {
    /// The most prefixes of one family that are kept for a peer.
    pub const MAX_PREFIXES: u32 = 100_000;
}

impl ImportRule {
    pub fn admits(&self, prefix: Prefix) -> bool {
        self.range.covers(prefix) && (self.min_length..=self.max_length).contains(&prefix.bits())
    }
}
