//! Reads from remote clusters what an operator needs: their service exports, and the backends for EndpointSlices.
//!
//! A cluster is a pending source of these tables until it has been read once. Nothing that came from it is deleted
//! before, so an operator that starts while a cluster is lost keeps that cluster's objects.

mod sink;

use std::collections::BTreeSet;
use std::sync::Arc;

use clustermesh::{BackendReader, Gate, Mesh, Own, Reads, ServiceMode};
use model::{ClusterName, Source};
use reflector::{Cluster, ClusterStore, Import, StoreHealth};
use runtime::Tasks;
use statedb::{Change, Database, Reader, Row, Snapshot, Writer};
use tables::NodeRow;
use tokio::sync::watch;
use wire::key::Resource;

use crate::Remotes;
use crate::database::Tables;
use sink::Sink;

/// The source that is pending until the directory of client files has been read.
pub(crate) const DIRECTORY: &str = "clustermesh";

/// Starts to follow the remote clusters.
pub(crate) fn start(
    tasks: &Tasks,
    remotes: Remotes,
    reads: Reads,
    cluster: &ClusterStore,
    database: &Database,
    tables: &Tables,
) {
    let Cluster { name, id, layout, lease_ttl, .. } = cluster.cluster().clone();
    let mesh = Mesh {
        own: Own { name, id, layout },
        connect: remotes.connect,
        guards: remotes.guards,
        lease_ttl,
        freshness: cluster.freshness.clone(),
        reads,
        remote_clusters: database.table().0,
        alarms: tables.alarms.write.clone(),
        noticed_within: remotes.withdrawal.failover_after,
    };
    let (all_nodes, _) = statedb::table();
    tasks.spawn("clustermesh-own-nodes", copy(tables.nodes.read.clone(), all_nodes.clone()));
    let options = clustermesh::Options {
        own: mesh.own.clone(),
        connect: Arc::clone(&mesh.connect),
        lease_ttl,
        freshness: mesh.freshness.clone(),
        metrics: cluster.import.metrics.clone(),
        service_mode: ServiceMode::default(),
        trust: remotes.trust,
        guards: remotes.guards,
        withdrawal: remotes.withdrawal,
    };
    let read = clustermesh::Tables {
        nodes: all_nodes,
        ips: statedb::table().0,
        identities: statedb::table().0,
        global_services: tables.remote_services.write.clone(),
        remote_slices: tables.remote_slices.write.clone(),
        frontends: None,
        remote_clusters: mesh.remote_clusters.clone(),
        rejected: tables.rejected.write.clone(),
        alarms: tables.alarms.write.clone(),
    };
    let backends = BackendReader::start(tasks, options, read);

    let (exports, services) = (tables.remote_exports.write.clone(), tables.remote_services.write.clone());
    let first = (exports.announce(DIRECTORY), services.announce(DIRECTORY));
    let (started, with_sink) = watch::channel(BTreeSet::new());
    let (import, offered) = (cluster.import.clone(), exports.clone());
    let sink = move |name: &ClusterName, health: Arc<StoreHealth>, broken: &watch::Sender<u64>| {
        started.send_modify(|names| names.extend([name.clone()]));
        let backends = backends.sink(name, Arc::clone(&health), broken);
        let (gate, cluster) = (Gate::new(broken.clone()), name.clone());
        let (store, limits) =
            (Arc::new(gate.clone()), Some(remotes.guards.quotas.of(Resource::ServiceExports, layout)));
        let import = Import { store, cluster, source: Source::ClusterMesh, health, limits, ..import.clone() };
        Sink::new(reads, gate, import, offered.clone(), backends)
    };
    let listed = move |known: Option<&BTreeSet<ClusterName>>| {
        // A cluster whose file cannot be used has not left.
        for name in known.into_iter().flatten().filter(|name| !with_sink.borrow().contains(name)) {
            drop((exports.announce(source(name.as_str())), services.announce(source(name.as_str()))));
        }
        first.0.done();
        first.1.done();
    };
    tasks.spawn("clustermesh", mesh.follow(tasks.clone(), remotes.directory, listed, sink));
}

/// Whether the table may still lack the rows of this cluster.
pub(crate) fn is_unread<R: Row>(table: &Snapshot<R>, cluster: &str) -> bool {
    table.pending().any(|pending| pending == DIRECTORY || pending == source(cluster))
}

fn source(cluster: &str) -> String {
    format!("{DIRECTORY}/{cluster}")
}

/// The other readers of our own nodes must not see those of remote clusters, so the mesh has a table of its own.
fn copy(own: Reader<NodeRow>, all: Writer<NodeRow>) -> impl Future<Output = ()> + Send + 'static {
    let mut first = Some(all.announce(tables::KVSTORE));
    async move {
        let mut changes = own.changes();
        loop {
            let (changed, now) = changes.drain_with_snapshot();
            for change in changed {
                match change {
                    Change::Upsert(row) => drop(all.upsert(NodeRow::clone(&row))),
                    Change::Delete(row) => drop(all.delete(&row.key())),
                }
            }
            if let Some(first) = first.take_if(|_| now.is_initialised()) {
                first.done();
            }
            changes.wait().await;
        }
    }
}
