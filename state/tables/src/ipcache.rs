//! Table `ipcache`: the winning claim for each prefix, as the datapath must have it.
//!
//! Written by `ipcache`. Read by `datapath`, the API, and `policy` (which removes an identity only after its last
//! prefix is gone).

use std::net::IpAddr;

use model::{NumericIdentity, Prefix};
use statedb::{Index, Row};

use crate::{Origin, cell};

/// The identity and tunnel endpoint of a prefix.
#[derive(Debug, Clone, PartialEq)]
pub struct IpcacheRow {
    /// The prefix.
    pub prefix: Prefix,
    /// Its security identity.
    pub identity: NumericIdentity,
    /// The node to tunnel to. `None` for addresses on this node or outside all clusters.
    pub tunnel_endpoint: Option<IpAddr>,
    /// Whether it is the address of another node, which can be reached without the tunnel too.
    pub is_on_underlay: bool,
    /// The index of the encryption key; 0 for none.
    pub encrypt_key: u8,
    /// The revision of table `policy-map` that includes the identity. The datapath must apply it before this row.
    pub policy_revision: u64,
    /// The source of the winning claim.
    pub origin: Origin,
}

impl IpcacheRow {
    /// The node that only the tunnel leads through.
    pub fn behind(&self) -> Option<IpAddr> {
        self.tunnel_endpoint.filter(|_| !self.is_on_underlay)
    }
}

impl Row for IpcacheRow {
    type Key = Prefix;
    const TABLE: &'static str = "ipcache";
    const COLUMNS: &'static [&'static str] = &["IP PREFIX", "IDENTITY", "TUNNEL ENDPOINT", "POLICY REVISION", "ORIGIN"];
    const COUNTED: &'static [Index<Self>] =
        &[Index { name: "identity", keys: |row, add| add(row.identity.get().into()) }];

    fn key(&self) -> Prefix {
        self.prefix
    }

    fn cells(&self) -> Vec<String> {
        vec![
            self.prefix.to_string(),
            self.identity.to_string(),
            cell(self.behind()),
            self.policy_revision.to_string(),
            self.origin.to_string(),
        ]
    }
}
