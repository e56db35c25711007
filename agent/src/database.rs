//! Every table of the agent: a writer for its source, readers for everyone else.

use policy::SelectorRow;
use statedb::{Database, Reader, Table};
use tables::{
    Alarm, AppliedObject, BackendSet, CidrIdentity, Departed, Device, DeviceAddress, Endpoint, EnvoyBackends, Export,
    FqdnAddress, Frontend, HostRoute, Identity, IdentityGrant, IdentityRequest, IpClaim, IpPool, IpcacheRow,
    KeptObject, Namespace, NodeHealth, NodeObject, NodeRow, Pod, PolicyListener, PolicyMapRow, PolicyProgress,
    PolicyRule, Realized, RefusedPolicy, Rejected, RemoteCluster, RemoteService, RemoteSlice, RoutingObject,
    ServiceAddresses, ServiceExposure, ServiceListeners, ServiceRow, SourceRule, TrafficObject,
};

macro_rules! tables {
    ($($name:ident: $row:ty,)*) => {
        /// The writers and readers of all tables. Only the code that connects the parts has them: it gives each part the
        /// writers that it may use.
        pub(crate) struct Tables {
            $(pub(crate) $name: Table<$row>,)*
        }

        /// All tables, for a part that only reads them.
        #[derive(Clone)]
        #[expect(dead_code, reason = "some tables have only readers that are handed out one by one")]
        pub(crate) struct Readers {
            $(pub(crate) $name: Reader<$row>,)*
        }

        impl Tables {
            pub(crate) fn new(database: &Database) -> Self {
                Self { $($name: database.make(),)* }
            }

            pub(crate) fn readers(&self) -> Readers {
                Readers { $($name: self.$name.read.clone(),)* }
            }
        }
    };
}

// In the order in which state flows through them.
tables! {
    devices: Device,
    device_addresses: DeviceAddress,
    routes: HostRoute,
    source_rules: SourceRule,
    nodes: NodeRow,
    node_health: NodeHealth,
    identities: Identity,
    ips: IpClaim,
    global_services: RemoteService,
    remote_slices: RemoteSlice,
    remote_clusters: RemoteCluster,
    rejected: Rejected,
    alarms: Alarm,
    applied_objects: AppliedObject,
    kept_objects: KeptObject,
    node_objects: NodeObject,
    ip_pools: IpPool,
    pods: Pod,
    namespaces: Namespace,
    services: ServiceRow,
    service_addresses: ServiceAddresses,
    service_exposures: ServiceExposure,
    traffic_objects: TrafficObject,
    routing_objects: RoutingObject,
    backends: BackendSet,
    departed: Departed,
    rules: PolicyRule,
    refused_policies: RefusedPolicy,
    endpoints: Endpoint,
    requests: IdentityRequest,
    grants: IdentityGrant,
    fqdn_addresses: FqdnAddress,
    cidr_identities: CidrIdentity,
    policy_listeners: PolicyListener,
    policy_map: PolicyMapRow,
    progress: PolicyProgress,
    selectors: SelectorRow,
    ipcache: IpcacheRow,
    envoy_backends: EnvoyBackends,
    service_listeners: ServiceListeners,
    frontends: Frontend,
    realized: Realized,
    exports: Export,
}

impl Tables {
    pub(crate) fn network(&self) -> traffic::NetworkWriters {
        traffic::NetworkWriters {
            devices: self.devices.write.clone(),
            addresses: self.device_addresses.write.clone(),
            routes: self.routes.write.clone(),
            rules: self.source_rules.write.clone(),
        }
    }
}
