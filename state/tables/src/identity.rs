//! Table `identities`: every security identity that a packet may have, with its labels.
//!
//! Written by the agent (reserved identities), `identity-allocator` and `reflector` (own cluster), and `clustermesh`
//! (remote clusters). Read by `policy`, `ipcache`, `loadbalancer`, the API and the monitor.

use model::{Labels, NumericIdentity};
use statedb::{Index, Row};

use crate::Origin;

/// An identity.
#[derive(Debug, Clone, PartialEq)]
pub struct Identity {
    /// Its number.
    pub id: NumericIdentity,
    /// Its labels.
    pub labels: Labels,
    /// The source of the identity.
    pub origin: Origin,
    /// The revision at which the store created the key; 0 if the identity is not from a store. If two numbers have the
    /// same labels, the older one is used.
    pub create_revision: i64,
}

const CLUSTER: Index<Identity> = Index { name: "cluster", keys: |row, add| add(row.origin.cluster.as_str().into()) };

impl Row for Identity {
    type Key = NumericIdentity;
    const TABLE: &'static str = "identities";
    const COLUMNS: &'static [&'static str] = &["ID", "LABELS", "ORIGIN"];
    const COUNTED: &'static [Index<Self>] = &[CLUSTER];
    const INDEXES: &'static [Index<Self>] = &[CLUSTER];

    fn key(&self) -> NumericIdentity {
        self.id
    }

    fn cells(&self) -> Vec<String> {
        vec![self.id.to_string(), self.labels.to_string(), self.origin.to_string()]
    }
}
