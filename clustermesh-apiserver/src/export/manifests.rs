//! Keeps the exports equal to the Kubernetes objects in a directory.

use std::collections::BTreeSet;
use std::path::PathBuf;

use clustermesh::Own;
use runtime::Tasks;
use statedb::{Database, Initializer, Reader, Row, Snapshot, Writer};
use tables::{Alarm, BackendSet, Export, MeshData, MeshObject, Namespace, NodeObject, ServiceRow};
use wire::cluster_config::{self, ClusterConfig, SliceExport};

use super::key_owners::{Claims, Subject};
use super::objects::Objects;

/// The directory of Kubernetes objects, and options for which of them are exported.
#[derive(Debug, Clone)]
pub struct Manifests {
    /// The directory, which is watched for changes.
    pub directory: PathBuf,
    /// Where copies of its valid objects are kept, if anywhere.
    pub copies: Option<PathBuf>,
    /// Whether namespaces that do not say whether they are global are exported.
    pub global_by_default: bool,
    /// Whether ServiceExports are exported.
    pub service_exports: bool,
    /// Whether services are also exported in the format that Cilium before 1.20 reads, beside their endpoint slices.
    pub legacy_services: bool,
}

struct Tables {
    nodes: Reader<NodeObject>,
    namespaces: Reader<Namespace>,
    services: Reader<ServiceRow>,
    backends: Reader<BackendSet>,
    objects: Reader<MeshObject>,
}

/// Starts the tasks that read the directory and export its objects.
pub(super) fn start(
    tasks: &Tasks,
    manifests: Manifests,
    own: Own,
    database: &Database,
    exports: Writer<Export>,
    alarms: Writer<Alarm>,
) {
    let config = ClusterConfig {
        id: own.id,
        synced_canaries: true,
        cached: false,
        max_connected_clusters: own.layout.max_clusters(),
        service_exports_enabled: Some(manifests.service_exports),
        endpoint_slices: match manifests.legacy_services {
            true => SliceExport::ServicesAndEndpointSlices,
            false => SliceExport::EndpointSlicesOnly,
        },
    };
    let (key, value) = (cluster_config::key(&own.name), cluster_config::encode(&config));
    exports.upsert(Export { key: key.into(), value: value.into(), leased: true });

    let (nodes, node_reader) = database.table::<NodeObject>();
    let (namespaces, namespace_reader) = database.table::<Namespace>();
    let (services, service_reader) = database.table::<ServiceRow>();
    let (backends, backend_reader) = database.table::<BackendSet>();
    let (mesh_objects, object_reader) = database.table::<MeshObject>();
    let objects = k8s::Tables {
        nodes,
        namespaces,
        services,
        backends,
        mesh_objects,
        alarms,
        pods: statedb::table().0,
        ip_pools: statedb::table().0,
        traffic_objects: statedb::table().0,
        routing_objects: statedb::table().0,
        rules: statedb::table().0,
        refused_policies: statedb::table().0,
        verdicts: None,
    };
    // The objects come from a cluster that has already derived its Services.
    let parse = k8s::ParseOptions::new(own.name.as_str());
    let source = k8s::Manifests { directory: Some(manifests.directory.clone()), copies: manifests.copies.clone() };
    // `k8s::run` registers as a source of each table when it is called, not when the task first runs.
    tasks.spawn("k8s", k8s::run(objects, source.into(), None, parse));
    let tables = Tables {
        nodes: node_reader,
        namespaces: namespace_reader,
        services: service_reader,
        backends: backend_reader,
        objects: object_reader,
    };
    let announced = exports.announce("k8s");
    tasks.spawn("objects", run(tables, manifests, own, exports, announced));
}

/// Exports the objects that changed. Runs until dropped. Nothing is exported before all objects were read once.
async fn run(tables: Tables, manifests: Manifests, own: Own, exports: Writer<Export>, announced: Initializer<Export>) {
    let mut announced = Some(announced);
    let (mut nodes, mut namespaces) = (tables.nodes.changes(), tables.namespaces.changes());
    let (mut services, mut backends) = (tables.services.changes(), tables.backends.changes());
    let mut objects = tables.objects.changes();
    let mut claims = Claims::default();
    tables.nodes.wait_for(Snapshot::is_initialised).await;
    tables.namespaces.wait_for(Snapshot::is_initialised).await;
    tables.services.wait_for(Snapshot::is_initialised).await;
    tables.backends.wait_for(Snapshot::is_initialised).await;
    tables.objects.wait_for(Snapshot::is_initialised).await;
    loop {
        let (changed_nodes, all_nodes) = nodes.drain_with_snapshot();
        let (changed_namespaces, all_namespaces) = namespaces.drain_with_snapshot();
        let (changed_services, all_services) = services.drain_with_snapshot();
        let (changed_backends, all_backends) = backends.drain_with_snapshot();
        let (changed_objects, all_objects) = objects.drain_with_snapshot();
        let now = Objects {
            own: &own,
            manifests: &manifests,
            nodes: all_nodes,
            namespaces: all_namespaces,
            services: all_services,
            backends: all_backends,
            objects: all_objects,
        };
        let mut touched: BTreeSet<Subject> = BTreeSet::new();
        touched.extend(changed_nodes.iter().map(|change| Subject::Node(change.row().name.clone())));
        touched.extend(changed_namespaces.iter().flat_map(|change| now.of_namespace(&change.row().name)));
        touched.extend(changed_services.iter().flat_map(|change| now.of_service(&change.row().service.name)));
        touched.extend(changed_backends.iter().map(|change| Subject::Service(change.row().service.clone())));
        for change in &changed_objects {
            touched.insert(Subject::Object(change.row().key()));
            if let MeshData::Slice(slice) = &change.row().data {
                touched.extend(slice.service().map(Subject::Service));
            }
        }
        exports.write(|txn| {
            for subject in &touched {
                for (key, value) in claims.set(subject, now.keys(subject)) {
                    match value {
                        Some(value) => drop(txn.upsert(Export { key, value, leased: true })),
                        None => drop(txn.delete(&key)),
                    }
                }
            }
        });
        if let Some(announced) = announced.take() {
            announced.done();
        }
        tokio::select! {
            () = nodes.wait() => {}
            () = namespaces.wait() => {}
            () = services.wait() => {}
            () = backends.wait() => {}
            () = objects.wait() => {}
        }
    }
}
