//! Every table of the agent: a writer for its source, readers for everyone else.

use policy::SelectorRow;
use statedb::{Database, Table};
use tables::{
    Alarm, BackendSet, CidrIdentity, Departed, Endpoint, Export, FqdnAddress, Frontend, Identity, IdentityGrant,
    IdentityRequest, IpClaim, IpcacheRow, Namespace, NodeHealth, NodeObject, NodeRow, Pod, PolicyMapRow,
    PolicyProgress, PolicyRule, Realized, RefusedPolicy, Rejected, RemoteCluster, RemoteService, RemoteSlice,
    ServiceAddresses, ServiceExposure, ServiceRow, TrafficObject,
};

/// The tables, in the order in which state flows through them.
#[derive(Clone)]
pub(crate) struct Tables {
    pub(crate) nodes: Table<NodeRow>,
    pub(crate) node_health: Table<NodeHealth>,
    pub(crate) identities: Table<Identity>,
    pub(crate) ips: Table<IpClaim>,
    pub(crate) global_services: Table<RemoteService>,
    pub(crate) remote_slices: Table<RemoteSlice>,
    pub(crate) remote_clusters: Table<RemoteCluster>,
    pub(crate) rejected: Table<Rejected>,
    pub(crate) alarms: Table<Alarm>,
    pub(crate) node_objects: Table<NodeObject>,
    pub(crate) pods: Table<Pod>,
    pub(crate) namespaces: Table<Namespace>,
    pub(crate) services: Table<ServiceRow>,
    pub(crate) service_addresses: Table<ServiceAddresses>,
    pub(crate) service_exposures: Table<ServiceExposure>,
    pub(crate) traffic_objects: Table<TrafficObject>,
    pub(crate) backends: Table<BackendSet>,
    pub(crate) departed: Table<Departed>,
    pub(crate) rules: Table<PolicyRule>,
    pub(crate) refused_policies: Table<RefusedPolicy>,
    pub(crate) endpoints: Table<Endpoint>,
    pub(crate) requests: Table<IdentityRequest>,
    pub(crate) grants: Table<IdentityGrant>,
    pub(crate) fqdn_addresses: Table<FqdnAddress>,
    pub(crate) cidr_identities: Table<CidrIdentity>,
    pub(crate) policy_map: Table<PolicyMapRow>,
    pub(crate) progress: Table<PolicyProgress>,
    pub(crate) selectors: Table<SelectorRow>,
    pub(crate) ipcache: Table<IpcacheRow>,
    pub(crate) frontends: Table<Frontend>,
    pub(crate) realized: Table<Realized>,
    pub(crate) exports: Table<Export>,
}

impl Tables {
    pub(crate) fn new(database: &Database) -> Self {
        Self {
            nodes: database.make(),
            node_health: database.make(),
            identities: database.make(),
            ips: database.make(),
            global_services: database.make(),
            remote_slices: database.make(),
            remote_clusters: database.make(),
            rejected: database.make(),
            alarms: database.make(),
            node_objects: database.make(),
            pods: database.make(),
            namespaces: database.make(),
            services: database.make(),
            service_addresses: database.make(),
            service_exposures: database.make(),
            traffic_objects: database.make(),
            backends: database.make(),
            departed: database.make(),
            rules: database.make(),
            refused_policies: database.make(),
            endpoints: database.make(),
            requests: database.make(),
            grants: database.make(),
            fqdn_addresses: database.make(),
            cidr_identities: database.make(),
            policy_map: database.make(),
            progress: database.make(),
            selectors: database.make(),
            ipcache: database.make(),
            frontends: database.make(),
            realized: database.make(),
            exports: database.make(),
        }
    }
}
