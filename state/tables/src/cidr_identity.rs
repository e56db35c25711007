//! Table `cidr-identities`: the prefixes that policies tell apart, with their identities on this node: CIDRs,
//! addresses of DNS names and of the Kubernetes API server, and nodes that rules select by their labels.
//!
//! Written by `identity-allocator`, after the identity itself; read by `ipcache`.

use model::{NumericIdentity, Prefix};
use statedb::Row;

/// A CIDR and its identity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CidrIdentity {
    /// The CIDR.
    pub prefix: Prefix,
    /// Its identity number, which is valid on this node only, or the reserved one of an API server's node.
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
