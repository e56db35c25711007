//! The addresses of nodes that have left a cluster.
//!
//! A restored store has no keys of a lost node's pods, so the node's removal deletes none. Readers that kept those pods drop them
//! when the node goes, without waiting for other nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Instant;

/// Each address, with the time until which it counts.
#[derive(Debug, Default)]
pub(crate) struct GoneHosts(BTreeMap<IpAddr, Instant>);

/// What a batch of changes has done to the nodes.
#[derive(Debug, Default)]
pub(crate) struct HostChanges {
    pub(crate) deleted: BTreeSet<IpAddr>,
    pub(crate) written: Vec<IpAddr>,
}

impl GoneHosts {
    pub(crate) fn handle_changes(&mut self, now: Instant, until: Instant, changes: HostChanges) {
        for host in &changes.written {
            self.0.remove(host);
        }
        if !changes.deleted.is_empty() {
            self.0.retain(|_, until| *until > now);
            self.0.extend(changes.deleted.into_iter().map(|host| (host, until)));
        }
    }

    pub(crate) fn at(&self, now: Instant) -> BTreeSet<IpAddr> {
        self.0.iter().filter(|(_, until)| **until > now).map(|(host, _)| *host).collect()
    }
}
