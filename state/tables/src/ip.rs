//! Table `ips`: the entry that each store has for an address. Several stores may claim the same address.
//!
//! Written by `reflector` (own cluster) and `clustermesh` (remote clusters). Read by `ipcache`, `loadbalancer` and the
//! operator.

use model::{IpEntry, Prefix, Source};
use statedb::{Index, Row};

use crate::{Origin, cell};

/// One store's claim about a prefix.
#[derive(Debug, Clone, PartialEq)]
pub struct IpClaim {
    /// The store that makes the claim.
    pub origin: Origin,
    /// The claimed identity, node and pod.
    pub entry: IpEntry,
}

const CLUSTER: Index<IpClaim> = Index { name: "cluster", keys: |row, add| add(row.origin.cluster.as_str().into()) };

impl Row for IpClaim {
    type Key = (Prefix, Origin);
    const TABLE: &'static str = "ips";
    const COLUMNS: &'static [&'static str] = &["IP", "IDENTITY", "HOST", "POD", "ORIGIN"];
    const COUNTED: &'static [Index<Self>] = &[CLUSTER];
    const INDEXES: &'static [Index<Self>] = &[
        CLUSTER,
        // Leaves out remote clusters: nobody looks up their addresses by identity, and they have most of the rows.
        Index {
            name: "identity",
            keys: |row, add| {
                if row.origin.source != Source::ClusterMesh {
                    add(row.entry.identity.get().into());
                }
            },
        },
    ];

    fn key(&self) -> Self::Key {
        (self.entry.prefix, self.origin.clone())
    }

    fn cells(&self) -> Vec<String> {
        let pod = match (self.entry.texts.namespace(), self.entry.texts.pod_name()) {
            (Some(namespace), Some(pod)) => format!("{namespace}/{pod}"),
            _ => String::new(),
        };
        vec![
            self.entry.prefix.to_string(),
            self.entry.identity.to_string(),
            cell(self.entry.host_ip),
            pod,
            self.origin.to_string(),
        ]
    }
}
