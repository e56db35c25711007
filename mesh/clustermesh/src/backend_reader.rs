//! Reads only the backends of remote clusters, for an operator. They are checked as an agent checks them.

use std::sync::Arc;

use model::ClusterName;
use reflector::StoreHealth;
use runtime::Tasks;
use tokio::sync::watch;

use crate::RemoteSink;
use crate::agent_mesh::{AgentMesh, Options, Tables};
use crate::claim_validator::ClaimRegistry;
use crate::remote::imports::Imports;

/// Makes the sinks of a [`Mesh`](crate::Mesh) that reads nodes and backends. Addresses and identities stay empty.
pub struct BackendReader(Arc<AgentMesh>);

// === impl BackendReader ===

impl BackendReader {
    /// The table of nodes must also get those of our own cluster: no other cluster may claim their addresses.
    pub fn start(tasks: &Tasks, options: Options, tables: Tables) -> Self {
        let registry = ClaimRegistry::new(options.own.name.clone(), tables.nodes.reader(), tables.frontends.clone());
        tasks.spawn_finite("clustermesh-claims", Arc::clone(&registry).run());
        Self(Arc::new(AgentMesh { options, tables, registry }))
    }

    /// The sink of a cluster. It is a pending source of the tables until its backends have been listed.
    pub fn sink(
        &self,
        name: &ClusterName,
        health: Arc<StoreHealth>,
        broken: &watch::Sender<u64>,
    ) -> impl RemoteSink + use<> {
        Imports::new(&self.0, name, health, broken)
    }
}
