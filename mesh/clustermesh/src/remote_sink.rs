//! Receives the data of one remote cluster: an agent imports it into tables, a mirror copies it into a store. The connection is
//! managed in the same way for both.

use std::future::Future;
use std::sync::Arc;
use std::time::Instant;

use kvstore::Backend;
use model::Prefix;
use tables::Synced;
use wire::cluster_config::{ClusterConfig, SliceExport};
use wire::key::Resource;

use crate::ServiceMode;

/// Receives the data of one remote cluster.
pub trait RemoteSink: Send + Sized + 'static {
    /// Our configuration pins these ranges to the cluster.
    fn pin(&mut self, cidrs: &[Prefix]);

    /// The cluster changed its configuration; apply the new one.
    fn read(&mut self, config: &ClusterConfig);

    /// The resource may be read from this store, until [`close`](Self::close).
    fn open(&mut self, resource: Resource, store: Arc<dyn Backend>);

    /// The connection is closed. Data that was read stays.
    fn close(&mut self);

    /// Since when the cluster's store does not answer; `None` while it answers. Called repeatedly.
    fn unreachable(&mut self, since: Option<Instant>);

    /// Remove all data of the cluster: its id or the place of its keys changed, so old and new data cannot be compared.
    fn drain(&mut self);

    /// The user has removed the cluster.
    fn remove(self);

    /// Does the sink's work. It may return at any time and is then called again. Cancel safe.
    fn run(&mut self) -> impl Future<Output = ()> + Send;

    /// Which resources have been read completely.
    fn synced(&self) -> Synced;
}

/// What is read of a remote cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reads {
    /// What an agent needs: nodes, addresses, identities, and backends in one form.
    Agent(ServiceMode),
    /// All that it exports.
    Everything,
    /// What an operator needs.
    Operator {
        /// What the cluster offers through the Multi-Cluster Services API.
        exports: bool,
        /// Its backends, and the nodes by which they are checked.
        backends: bool,
    },
}

// === impl Reads ===

impl Reads {
    /// Whether a resource is read of a cluster that says this of itself.
    pub fn includes(self, resource: Resource, config: &ClusterConfig) -> bool {
        match (resource, self) {
            (Resource::ServiceExports, Self::Everything | Self::Operator { exports: true, .. }) => {
                config.service_exports_enabled.is_some()
            }
            (Resource::Nodes | Resource::Services | Resource::EndpointSlices, Self::Operator { backends, .. }) => {
                backends && Self::Agent(ServiceMode::default()).includes(resource, config)
            }
            (Resource::ServiceExports, Self::Agent(_)) | (_, Self::Operator { .. }) => false,
            (Resource::Nodes | Resource::Ip | Resource::Identities, _) => true,
            (Resource::Services | Resource::EndpointSlices, Self::Agent(mode)) => {
                mode.reads(config.endpoint_slices) == Some(resource)
            }
            (Resource::Services, Self::Everything) => config.endpoint_slices != SliceExport::EndpointSlicesOnly,
            (Resource::EndpointSlices, Self::Everything) => config.endpoint_slices != SliceExport::Services,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mirror_reads_what_is_exported() {
        let check = |config: ClusterConfig, left_out: &[Resource]| {
            let read = |resource: &Resource| Reads::Everything.includes(*resource, &config);
            let missing: Vec<Resource> = Resource::ALL.into_iter().filter(|resource| !read(resource)).collect();
            assert_eq!(missing, left_out, "{config:?}");
        };
        let old = ClusterConfig::default();
        check(old.clone(), &[Resource::ServiceExports, Resource::EndpointSlices]);
        let known = ClusterConfig { service_exports_enabled: Some(false), ..old };
        check(known.clone(), &[Resource::EndpointSlices]);
        let both = ClusterConfig { endpoint_slices: SliceExport::ServicesAndEndpointSlices, ..known };
        check(both.clone(), &[]);
        check(ClusterConfig { endpoint_slices: SliceExport::EndpointSlicesOnly, ..both }, &[Resource::Services]);
    }
}
