//! Imports the remote clusters of an agent's directory into its tables.

use std::collections::BTreeSet;
use std::future::Future;
use std::path::PathBuf;
use std::sync::Arc;

use model::ClusterName;
use runtime::Tasks;

use crate::agent_mesh::{AgentMesh, Options, Tables};
use crate::claim_validator::ClaimRegistry;
use crate::remote::imports::Imports;
use crate::{Mesh, Reads};

/// Follows the clusters of a directory; `None`: there are none. The tables are not initialised before the directory was
/// read and each of its clusters was listed. The future runs until it is dropped; the clusters' tasks are `tasks`'.
pub fn run(
    tasks: Tasks,
    directory: Option<PathBuf>,
    options: Options,
    tables: Tables,
) -> impl Future<Output = ()> + Send + 'static {
    let source = "clustermesh";
    let nodes = tables.nodes.announce(source);
    let ips = tables.ips.announce(source);
    let identities = tables.identities.announce(source);
    let services = tables.global_services.announce(source);
    let slices = tables.remote_slices.announce(source);
    async move {
        let Options { own, connect, lease_ttl, freshness, service_mode, guards, .. } = options.clone();
        let registry = ClaimRegistry::new(own.name.clone(), tables.nodes.reader(), tables.frontends.clone());
        tasks.spawn_finite("clustermesh-claims", Arc::clone(&registry).run());
        let mesh = Mesh {
            own,
            connect,
            guards,
            lease_ttl,
            freshness,
            reads: Reads::Agent(service_mode),
            remote_clusters: tables.remote_clusters.clone(),
            alarms: tables.alarms.clone(),
            noticed_within: options.withdrawal.failover_after,
        };
        let shared = Arc::new(AgentMesh { options, tables, registry });
        let all = Arc::clone(&shared);
        let listed = move |known: Option<&BTreeSet<ClusterName>>| {
            if let Some(known) = known {
                all.tables.delete_unconfigured(&all.options.own.name, known);
            }
            nodes.done();
            ips.done();
            identities.done();
            services.done();
            slices.done();
        };
        mesh.follow(tasks, directory, listed, |name, health, broken| Imports::new(&shared, name, health, broken)).await;
    }
}
