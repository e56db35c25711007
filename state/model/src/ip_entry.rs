//! An IP address that a cluster announces, with its identity and node.

use std::net::IpAddr;

use crate::{IpTexts, NamedPorts, NumericIdentity, Prefix};

/// A key below `state/ip`. There are hundreds of thousands of these, so the struct is small.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IpEntry {
    pub prefix: Prefix,
    /// The address of the node, which is the tunnel endpoint.
    pub host_ip: Option<IpAddr>,
    pub identity: NumericIdentity,
    /// Encryption key index; 0 is none.
    pub key: u8,
    pub texts: IpTexts,
    /// Sorted by name.
    pub named_ports: NamedPorts,
}

// === impl IpEntry ===

impl IpEntry {
    /// An address with only an identity.
    pub fn new(prefix: Prefix, identity: NumericIdentity) -> Self {
        Self { prefix, host_ip: None, identity, key: 0, texts: IpTexts::default(), named_ports: NamedPorts::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_stays_small() {
        assert!(size_of::<IpEntry>() <= 72, "{}", size_of::<IpEntry>());
    }
}
