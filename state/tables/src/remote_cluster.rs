//! Table `remote-clusters`: the state of the connection to each remote cluster.
//!
//! Written by `clustermesh`; read by the API. Numbers of nodes, services etc. are not here: count the rows of their
//! tables.

use std::sync::Arc;

use model::{ClusterId, ClusterName};
use statedb::Row;

/// A configured remote cluster.
#[derive(Debug, Clone, PartialEq)]
pub struct RemoteCluster {
    /// Its name, which is also the name of its configuration file.
    pub name: ClusterName,
    /// Whether the connection to its store works.
    pub connected: bool,
    /// One line for people: the state of the connection, or why it is not ready.
    pub status: Arc<str>,
    /// Its configuration, once it has been read.
    pub config: Option<RemoteConfig>,
    /// Which resources are synchronised.
    pub synced: Synced,
    /// Number of failed or lost connections since the start.
    pub failures: u64,
    /// Time of the last failure, in seconds since 1970.
    pub last_failure: Option<u64>,
}

/// The configuration that a remote cluster publishes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteConfig {
    /// Its cluster ID.
    pub id: ClusterId,
    /// Whether we read its data from a mirror (kvstoremesh).
    pub cached: bool,
    /// Whether it writes canaries: keys that tell when a prefix is complete.
    pub synced_canaries: bool,
    /// Whether it exports services of the MCS API. `None` if its version does not say.
    pub service_exports: Option<bool>,
    /// The form in which it exports backends, in Cilium's words. Empty if they are part of the services.
    pub endpoint_slices: &'static str,
}

/// Which resources of a remote cluster have been listed completely.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Synced {
    /// Its nodes.
    pub nodes: bool,
    /// Its addresses.
    pub endpoints: bool,
    /// Its identities.
    pub identities: bool,
    /// Its services.
    pub services: bool,
    /// Its endpoint slices; `None` if we do not read them.
    pub endpoint_slices: Option<bool>,
    /// Its services of the MCS API; `None` if we do not read them.
    pub service_exports: Option<bool>,
}

// === impl Synced ===

impl Synced {
    /// Whether all resources that we read are synchronised.
    pub fn is_complete(&self) -> bool {
        let Self { nodes, endpoints, identities, services, endpoint_slices, service_exports } = *self;
        let rest = endpoint_slices.unwrap_or(true) && service_exports.unwrap_or(true);
        nodes && endpoints && identities && services && rest
    }
}

// === impl RemoteCluster ===

impl RemoteCluster {
    /// Whether it is connected, configured and synchronised.
    pub fn is_ready(&self) -> bool {
        self.connected && self.config.is_some() && self.synced.is_complete()
    }
}

impl Row for RemoteCluster {
    type Key = ClusterName;
    const TABLE: &'static str = "remote-clusters";
    const COLUMNS: &'static [&'static str] = &["NAME", "ID", "READY", "FAILURES", "STATUS"];

    fn key(&self) -> ClusterName {
        self.name.clone()
    }

    fn cells(&self) -> Vec<String> {
        vec![
            self.name.to_string(),
            crate::cell(self.config.as_ref().map(|config| config.id)),
            self.is_ready().to_string(),
            self.failures.to_string(),
            self.status.to_string(),
        ]
    }
}
