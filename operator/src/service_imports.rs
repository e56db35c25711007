//! The Multi-Cluster Services API: exports the services of this cluster, and merges the exports of all clusters.
//!
//! ```text
//!   ServiceExport + Service ──> exports: serviceexports/v1/<own>/   ──┐
//!   remote clusters' serviceexports/v1/ ──> remote-exports ──────────┴─merge──> service-imports
//! ```
//! Deliberately absent: creating ServiceImport objects, because only Kubernetes could give them an address.
//! ServiceImports among the manifests have an address, and get a Service of their own (`k8s/src/derived.rs`).

mod merge;
mod remote;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use clustermesh::{Gate, Mesh, Own, Reads};
use model::{ClusterName, ServiceName, Source};
use reflector::{Cluster, ClusterStore, Import, RemoteExport, StoreHealth, service_export};
use runtime::Tasks;
use statedb::{Database, Index, Initializer, Reader, Row, Writer};
use tables::{Export, MeshData, MeshObject, ServiceRow};
use tokio::sync::watch;
use wire::key::Resource;
use wire::service_export::ServiceExport;

use crate::Remotes;
use crate::database::Tables;
use crate::namespaces::{self, Namespaces};

pub use merge::{Conflict, Merged, merge};
use remote::Exports;

/// A service that one or more clusters export.
#[derive(Debug, Clone, PartialEq)]
pub struct ServiceImport(pub Arc<Merged>);

/// Starts to follow the remote clusters' exports, to write ours, and to merge them all.
pub(crate) fn start(
    tasks: &Tasks,
    remotes: Remotes,
    cluster: &ClusterStore,
    database: &Database,
    tables: &Tables,
    namespaces: namespaces::Inputs,
) {
    let (remote, offered) = database.table::<RemoteExport>();
    let Cluster { name, id, layout, lease_ttl, .. } = cluster.cluster().clone();
    let mesh = Mesh {
        own: Own { name: name.clone(), id, layout },
        connect: remotes.connect,
        guards: remotes.guards,
        lease_ttl,
        freshness: cluster.freshness.clone(),
        reads: Reads::ServiceExports,
        remote_clusters: database.table().0,
        alarms: tables.alarms.write.clone(),
        noticed_within: Duration::ZERO,
    };
    let (listed, import) = (remote.announce("clustermesh"), cluster.import.clone());
    let intake = move |name: &ClusterName, health: Arc<StoreHealth>, broken: &watch::Sender<u64>| {
        let (gate, cluster) = (Gate::new(broken.clone()), name.clone());
        let (store, limits) =
            (Arc::new(gate.clone()), Some(remotes.guards.quotas.of(Resource::ServiceExports, layout)));
        let import = Import { store, cluster, source: Source::ClusterMesh, health, limits, ..import.clone() };
        Exports::new(gate, import, remote.clone())
    };
    tasks.spawn("clustermesh", mesh.follow(tasks.clone(), remotes.directory, move |_| listed.done(), intake));
    let imports = run(Inputs {
        services: tables.services.read.clone(),
        namespaces,
        objects: tables.mesh_objects.read.clone(),
        remote: offered,
        initializer: tables.exports.write.announce("service-exports"),
        exports: tables.exports.write.clone(),
        imports: database.table().0,
        cluster: name,
    });
    tasks.spawn("service-imports", imports);
}

struct Inputs {
    services: Reader<ServiceRow>,
    namespaces: namespaces::Inputs,
    /// Among these are the ServiceExports.
    objects: Reader<MeshObject>,
    remote: Reader<RemoteExport>,
    exports: Writer<Export>,
    /// Tells the table `exports` that our service exports are complete.
    initializer: Initializer<Export>,
    imports: Writer<ServiceImport>,
    cluster: ClusterName,
}

/// Keeps exports and imports up to date. Runs until dropped. Nothing of ours is exported
/// before all its sources are complete.
async fn run(inputs: Inputs) {
    let Inputs { services, namespaces, objects, remote, exports, initializer, imports, cluster } = inputs;
    let mut first = Some(initializer);
    let mut namespaces = Namespaces::new(namespaces);
    let (mut service_changes, mut object_changes, mut remote_changes) =
        (services.changes(), objects.changes(), remote.changes());
    let mut touched: BTreeSet<ServiceName> = BTreeSet::new();
    loop {
        let (changed, all_services) = service_changes.drain_with_snapshot();
        touched.extend(changed.iter().map(|change| change.row().key()));
        let (changed, all_objects) = object_changes.drain_with_snapshot();
        let is_export = |object: &&MeshObject| matches!(object.data, MeshData::ServiceExport(_));
        let names = changed.iter().map(|change| &**change.row()).filter(is_export);
        touched.extend(names.filter_map(|object| ServiceName::try_new(&object.namespace, &object.name).ok()));
        let (changed, all_remote) = remote_changes.drain_with_snapshot();
        touched.extend(changed.iter().map(|change| change.row().0.name.clone()));
        touched.extend(namespaces.drain(&all_services));
        let complete = all_services.is_initialised() && all_objects.is_initialised() && namespaces.is_initialised();
        if first.is_none() || complete {
            for name in std::mem::take(&mut touched) {
                let own = all_services.get(&name).filter(|_| namespaces.has_global(&name)).and_then(|service| {
                    let key = ("ServiceExport", name.namespace().into(), name.name().into());
                    match &all_objects.get(&key)?.data {
                        MeshData::ServiceExport(wish) => service_export(&cluster, &service.service, wish),
                        _ => None,
                    }
                });
                let key = wire::service_export::key(&cluster, &name);
                match &own {
                    Some(export) => {
                        let value = wire::service_export::encode(export).into();
                        exports.upsert(Export { key: key.into(), value, leased: false });
                    }
                    None => drop(exports.delete(&key.into())),
                }
                let text = name.to_string();
                let theirs = all_remote.by("service", text.as_str()).map(|row| ServiceExport::clone(&row.0));
                let all: Vec<ServiceExport> = theirs.chain(own).collect();
                match merge(&all) {
                    Some(merged) => publish(&imports, merged),
                    None => drop(imports.delete(&name)),
                }
            }
            if let Some(initializer) = first.take() {
                initializer.done();
            }
        }
        tokio::select! {
            () = service_changes.wait() => {}
            () = object_changes.wait() => {}
            () = remote_changes.wait() => {}
            () = namespaces.wait() => {}
        }
    }
}

fn publish(imports: &Writer<ServiceImport>, merged: Merged) {
    let name = merged.service.name.clone();
    let before = imports.reader().snapshot().get(&name).and_then(|row| row.0.conflict.clone());
    if let Some(conflict) = merged.conflict.as_ref().filter(|conflict| Some(*conflict) != before.as_ref()) {
        tracing::warn!(
            service = %name, reason = conflict.reason, conflict.message,
            "clusters export different definitions of a service"
        );
    }
    imports.upsert(ServiceImport(Arc::new(merged)));
}

impl Row for ServiceImport {
    type Key = ServiceName;
    const TABLE: &'static str = "service-imports";
    const COLUMNS: &'static [&'static str] = &["SERVICE", "TYPE", "PORTS", "CLUSTERS", "CONFLICT"];
    const INDEXES: &'static [Index<Self>] = &[];

    fn key(&self) -> ServiceName {
        self.0.service.name.clone()
    }

    fn cells(&self) -> Vec<String> {
        let Merged { service, clusters, conflict } = &*self.0;
        let ports = service.ports.iter().map(|port| format!("{}/{}", port.port, port.protocol));
        vec![
            service.name.to_string(),
            if service.headless { "Headless" } else { "ClusterSetIP" }.to_owned(),
            ports.collect::<Vec<_>>().join(","),
            clusters.iter().map(ClusterName::as_str).collect::<Vec<_>>().join(","),
            conflict.as_ref().map_or_else(String::new, |it| format!("{}: {}", it.reason, it.message)),
        ]
    }
}
