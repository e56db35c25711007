//! The Multi-Cluster Services API: exports the services of this cluster, and merges the exports of all clusters.
//!
//! ```text
//!   ServiceExport + Service ──> exports: serviceexports/v1/<own>/   ──┐
//!   remote clusters' serviceexports/v1/ ──> remote-exports ──────────┴─merge──> service-imports
//! ```
//! With a Kubernetes API server, `kubernetes/multi_cluster.rs` makes objects of the same exports. ServiceImports among
//! manifests have an address, and get a Service of their own (`state/k8s/src/derived.rs`).

mod merge;

use std::collections::BTreeSet;
use std::sync::Arc;

use model::{ClusterName, ServiceName};
use reflector::{RemoteExport, service_export};
use runtime::Tasks;
use statedb::{Database, Index, Initializer, Reader, Row, Snapshot, Writer};
use tables::{Export, MeshData, MeshObject, ServiceRow};
use wire::service_export::ServiceExport;

use crate::database::Tables;
use crate::namespaces::{self, Namespaces};

pub use merge::{Conflict, Merged, merge};

/// A service that one or more clusters export.
#[derive(Debug, Clone, PartialEq)]
pub struct ServiceImport(pub Arc<Merged>);

/// Starts to write our exports, and to merge them with those of remote clusters.
pub(crate) fn start(
    tasks: &Tasks,
    cluster: ClusterName,
    database: &Database,
    tables: &Tables,
    namespaces: namespaces::Inputs,
) {
    let imports = run(Inputs {
        services: tables.services.read.clone(),
        namespaces,
        objects: tables.mesh_objects.read.clone(),
        remote: tables.remote_exports.read.clone(),
        initializer: tables.exports.write.announce("service-exports"),
        exports: tables.exports.write.clone(),
        imports: database.table().0,
        cluster,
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
                let own = own_export(&cluster, &name, &all_services, &all_objects);
                let own = own.filter(|_| namespaces.has_global(&name));
                let key = wire::service_export::key(&cluster, &name);
                match &own {
                    Some(export) => {
                        let value = wire::service_export::encode(export).into();
                        exports.upsert(Export { key: key.into(), value, leased: false });
                    }
                    None => drop(exports.delete(&key.into())),
                }
                match merge(&all_exports(&name, own, &all_remote)) {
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

/// What this cluster offers under a name, if its namespace is global.
pub(crate) fn own_export(
    cluster: &ClusterName,
    name: &ServiceName,
    services: &Snapshot<ServiceRow>,
    objects: &Snapshot<MeshObject>,
) -> Option<ServiceExport> {
    match &objects.get(&("ServiceExport", name.namespace().into(), name.name().into()))?.data {
        MeshData::ServiceExport(wish) => service_export(cluster, &services.get(name)?.service, wish),
        _ => None,
    }
}

/// What all clusters offer under a name.
pub(crate) fn all_exports(
    name: &ServiceName,
    own: Option<ServiceExport>,
    remote: &Snapshot<RemoteExport>,
) -> Vec<ServiceExport> {
    remote.by("service", name.to_string().as_str()).map(|row| ServiceExport::clone(&row.0)).chain(own).collect()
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
