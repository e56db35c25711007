//! Table `policy-map`: the policy rules of each identity, as the datapath must have them.
//!
//! All endpoints with the same labels share one set of rows. It is named by their identity. Written by `policy`; read
//! by `datapath` and the API.

use std::sync::Arc;

use model::{Direction, NumericIdentity, PortProto};
use statedb::{Index, Row};

/// The key of a policy row. There are no port ranges. Port 0 with `Protocol::Any` matches every packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PolicyKey {
    /// The policy set: the identity of the endpoints it protects.
    pub set: NumericIdentity,
    /// The direction of the packet, seen from the endpoint.
    pub direction: Direction,
    /// The peer's identity; 0 for any.
    pub remote: NumericIdentity,
    /// The protocol and destination port. Port 0 means any port, and then `Any` means any protocol.
    pub port: PortProto,
}

/// Whether packets that match a key are allowed.
#[derive(Debug, Clone, PartialEq)]
pub struct PolicyMapRow {
    /// The packets that this row matches.
    pub key: PolicyKey,
    /// Whether they are dropped.
    pub deny: bool,
    /// The row with the highest value wins. The low byte is 255 for deny and 1 for allow.
    pub precedence: u32,
    /// The policy objects that caused this row, for explanations. Empty for rows that no policy requested.
    pub derived_from: Arc<[Arc<str>]>,
}

impl Row for PolicyMapRow {
    type Key = PolicyKey;
    const TABLE: &'static str = "policy-map";
    const COLUMNS: &'static [&'static str] =
        &["SET", "POLICY", "DIRECTION", "IDENTITY", "PORT/PROTO", "PRECEDENCE", "DERIVED FROM"];
    const INDEXES: &'static [Index<Self>] =
        &[Index { name: "remote", keys: |row, add| add(row.key.remote.get().into()) }];

    fn key(&self) -> PolicyKey {
        self.key
    }

    fn cells(&self) -> Vec<String> {
        vec![
            self.key.set.to_string(),
            if self.deny { "Deny" } else { "Allow" }.to_owned(),
            self.key.direction.to_string(),
            self.key.remote.to_string(),
            self.key.port.to_string(),
            format!("{:#x}", self.precedence),
            self.derived_from.join(","),
        ]
    }
}
