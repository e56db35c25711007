//! Table `cidr-identities`: the CIDRs that policies name, with their identities on this node.
//!
//! Written by `identity-allocator`, after the identity itself; read by `ipcache`.

use model::{NumericIdentity, Prefix};
use statedb::Row;

/// A CIDR and its identity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CidrIdentity {
    /// The CIDR.
    pub prefix: Prefix,
    /// Its identity number, which is valid on this node only.
    pub identity: NumericIdentity,
}

impl Row for CidrIdentity {
    type Key = Prefix;
    const TABLE: &'static str = "cidr-identities";
    const COLUMNS: &'static [&'static str] = &["IP PREFIX", "IDENTITY"];

    fn key(&self) -> Prefix {
        self.prefix
    }

    fn cells(&self) -> Vec<String> {
        vec![self.prefix.to_string(), self.identity.to_string()]
    }
}
