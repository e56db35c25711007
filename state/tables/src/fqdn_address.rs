//! Table `fqdn-addresses`: the addresses that DNS answers gave for names in `toFQDNs`.
//!
//! Written by the DNS proxy; read by `identity-allocator`, which gives each address an identity.

use std::net::IpAddr;
use std::sync::Arc;

use model::NamePattern;
use statedb::Row;

/// An address, and what rules call it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FqdnAddress {
    /// The address.
    pub address: IpAddr,
    /// The patterns of rules that its names match, sorted.
    pub patterns: Arc<[NamePattern]>,
}

impl Row for FqdnAddress {
    type Key = IpAddr;
    const TABLE: &'static str = "fqdn-addresses";
    const COLUMNS: &'static [&'static str] = &["ADDRESS", "PATTERNS"];

    fn key(&self) -> IpAddr {
        self.address
    }

    fn cells(&self) -> Vec<String> {
        vec![self.address.to_string(), self.patterns.iter().map(NamePattern::as_str).collect::<Vec<_>>().join(",")]
    }
}
