//! The tables of an operator.

use reflector::RemoteExport;
use statedb::{Database, Table};
use tables::{
    Alarm, AppliedObject, BackendSet, Departed, Export, Identity, IpClaim, IpPool, MeshObject, Namespace, NodeObject,
    NodeRow, Pod, PolicyRule, Rejected, RemoteService, RemoteSlice, RoutingObject, ServiceRow, TrafficObject,
};

/// The tables, in the order in which data flows through them. The first five hold the state of the cluster's store, the
/// next ones up to `mesh_objects` the manifests.
#[derive(Clone)]
pub(crate) struct Tables {
    pub(crate) nodes: Table<NodeRow>,
    pub(crate) ips: Table<IpClaim>,
    pub(crate) identities: Table<Identity>,
    pub(crate) departed: Table<Departed>,
    pub(crate) applied_objects: Table<AppliedObject>,
    pub(crate) node_objects: Table<NodeObject>,
    pub(crate) ip_pools: Table<IpPool>,
    pub(crate) traffic_objects: Table<TrafficObject>,
    pub(crate) routing_objects: Table<RoutingObject>,
    pub(crate) pods: Table<Pod>,
    pub(crate) namespaces: Table<Namespace>,
    pub(crate) services: Table<ServiceRow>,
    pub(crate) rules: Table<PolicyRule>,
    pub(crate) mesh_objects: Table<MeshObject>,
    pub(crate) backends: Table<BackendSet>,
    /// The backends without those on lost nodes.
    pub(crate) present: Table<BackendSet>,
    /// What remote clusters offer, as far as an option needs it.
    pub(crate) remote_exports: Table<RemoteExport>,
    pub(crate) remote_services: Table<RemoteService>,
    pub(crate) remote_slices: Table<RemoteSlice>,
    pub(crate) exports: Table<Export>,
    /// Status and Events for the objects of a Kubernetes API server.
    pub(crate) verdicts: Table<k8s::write::Write>,
    pub(crate) alarms: Table<Alarm>,
    pub(crate) rejected: Table<Rejected>,
}

// === impl Tables ===

impl Tables {
    pub(crate) fn new(database: &Database) -> Self {
        Self {
            nodes: database.make(),
            ips: database.make(),
            identities: database.make(),
            departed: database.make(),
            applied_objects: database.make(),
            node_objects: database.make(),
            ip_pools: database.make(),
            traffic_objects: database.make(),
            routing_objects: database.make(),
            pods: database.make(),
            namespaces: database.make(),
            services: database.make(),
            rules: database.make(),
            mesh_objects: database.make(),
            backends: database.make(),
            // Not in the database: it has the same name as `backends`, and that table is the one to show.
            present: Table::default(),
            remote_exports: database.make(),
            remote_services: database.make(),
            remote_slices: database.make(),
            exports: database.make(),
            verdicts: database.make(),
            alarms: database.make(),
            rejected: database.make(),
        }
    }
}
