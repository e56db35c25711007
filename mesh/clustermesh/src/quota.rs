//! How much one remote cluster may have: an attack or an accident there must not become ours.

use std::str::FromStr;

use kvstore::Limits;
use model::ClusterIdLayout;
use wire::key::Resource;

/// For the few keys by which a cluster is found: its heartbeat, configuration and canaries.
pub(crate) const CONTROL: Limits = Limits { keys: 100, bytes: 1 << 20, changes_per_sec: 10 };

/// `--clustermesh-limits`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Quotas {
    nodes: usize,
    addresses: usize,
    services: usize,
    /// Of one kind of key, per second.
    changes: u32,
}

// === impl Quotas ===

impl Default for Quotas {
    fn default() -> Self {
        Self {
            // Twice the largest cluster that Kubernetes supports.
            nodes: 10_000,
            // 250 pods with two families on 2,000 nodes.
            addresses: 1_000_000,
            services: 50_000,
            // A cluster of 5,000 nodes that rolls out as fast as Kubernetes can stays far below.
            changes: 2000,
        }
    }
}

impl Quotas {
    /// What the keys of a resource may cost.
    pub fn of(self, resource: Resource, layout: ClusterIdLayout) -> Limits {
        // The average size of a key with its value, several times what Cilium writes.
        let (keys, size) = match resource {
            Resource::Nodes => (self.nodes, 8 << 10),
            Resource::Ip => (self.addresses, 768),
            // All the numbers that it has.
            Resource::Identities => (1 << layout.shift(), 2 << 10),
            Resource::Services | Resource::ServiceExports => (self.services, 4 << 10),
            // One for each family, and some have more than a hundred endpoints.
            Resource::EndpointSlices => (self.services.saturating_mul(2), 2 << 10),
        };
        // Few keys may still have a large one among them.
        Limits { keys, bytes: keys.saturating_mul(size).max(8 << 20), changes_per_sec: self.changes }
    }
}

impl FromStr for Quotas {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut quotas = Self::default();
        for pair in text.split(',').map(str::trim).filter(|pair| !pair.is_empty()) {
            let wrong =
                || format!("{pair:?} is not nodes=N, addresses=N, services=N or changes=N; only changes may be 0");
            let (name, number) = pair.split_once('=').ok_or_else(wrong)?;
            match (name, number.parse::<u32>().map_err(|_| wrong())?) {
                ("changes", number) => quotas.changes = number,
                ("nodes", number @ 1..) => quotas.nodes = number as usize,
                ("addresses", number @ 1..) => quotas.addresses = number as usize,
                ("services", number @ 1..) => quotas.services = number as usize,
                _ => return Err(wrong()),
            }
        }
        Ok(quotas)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_that_is_not_named_keeps_its_default() {
        assert_eq!("nodes=7, changes=0".parse(), Ok(Quotas { nodes: 7, changes: 0, ..Quotas::default() }));
        assert_eq!(crate::guards::DEFAULT_LIMITS.parse(), Ok(Quotas::default()));
        for wrong in ["nodes", "nodes=0", "nodes=-1", "nodes=1e3", "pods=1", "addresses=99999999999"] {
            assert!(wrong.parse::<Quotas>().unwrap_err().contains(wrong), "{wrong}");
        }
    }
}
