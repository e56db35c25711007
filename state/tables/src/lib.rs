//! The tables that several crates share. Each file has one table with its row, key, indexes and printer, and names the
//! crates that write and read it.
//!
//! ```text
//!   imported            local                      computed (desired)            outward
//!   nodes      ┐        endpoints    ┐             policy_map   ┐
//!   identities ├ etcd   pods         ├ CNI, k8s    ipcache      ├ datapath       exports -> etcd
//!   ips        │        namespaces   │             frontends    ┘
//!   global_services     services, backends, rules  policy_progress
//! ```
//!
//! This crate has only the types and how to look rows up: no other logic, and no I/O. A table that only one crate uses is defined in that crate.

mod alarm;
mod applied_object;
mod backends;
mod cidr_identity;
mod departed;
mod device;
mod endpoint;
mod envoy_backends;
mod export;
mod fqdn_address;
mod frontend;
mod global_service;
mod identity;
mod identity_request;
mod ip;
mod ip_pool;
mod ipcache;
mod kept_object;
mod mesh_object;
mod namespace;
mod namespace_limit;
mod node;
mod node_health;
mod node_object;
mod origin;
mod pod;
mod policy_listener;
mod policy_lookup;
mod policy_map;
mod policy_progress;
mod policy_rule;
mod pool_choice;
mod realized;
mod refused_policy;
mod rejected;
mod remote_cluster;
mod remote_slice;
mod routing_object;
mod secret;
mod service;
mod service_address;
mod service_exposure;
mod service_listeners;
mod traffic_object;

pub use alarm::{Alarm, replace_alarms};
pub use applied_object::{AppliedObject, AppliedValue};
pub use backends::{BackendSet, BackendSource};
pub use cidr_identity::CidrIdentity;
pub use departed::Departed;
pub use device::{Device, DeviceAddress, DeviceKind, HostRoute, SourceRule};
pub use endpoint::{Endpoint, EndpointState, InvalidMac, MacAddr};
pub use envoy_backends::EnvoyBackends;
pub use export::Export;
pub use fqdn_address::FqdnAddress;
pub use frontend::{Frontend, FrontendKind, Outside, Redirect, SourceRanges};
pub use global_service::RemoteService;
pub use identity::Identity;
pub use identity_request::{Grant, IdentityGrant, IdentityRequest};
pub use ip::IpClaim;
pub use ip_pool::{IpPool, PoolRanges};
pub use ipcache::IpcacheRow;
pub use kept_object::KeptObject;
pub use mesh_object::{MeshData, MeshObject, ServiceExportSpec};
pub use namespace::{Namespace, is_global_namespace};
pub use namespace_limit::NamespaceLimit;
pub use node::NodeRow;
pub use node_health::{Answer, NodeHealth, PathHealth, Reach};
pub use node_object::{NodeObject, NodeObjectKind};
pub use origin::Origin;
pub use pod::{Pod, PodDetails};
pub use policy_listener::{PolicyListener, ProxyPolicy};
pub use policy_lookup::PolicyLookup;
pub use policy_map::{Excess, PolicyKey, PolicyMapRow, PolicyVerdict};
pub use policy_progress::PolicyProgress;
pub use policy_rule::{PolicyRule, RuleKey};
pub use pool_choice::PoolChoice;
pub use realized::Realized;
pub use refused_policy::RefusedPolicy;
pub use rejected::Rejected;
pub use remote_cluster::{RemoteCluster, RemoteConfig, Synced};
pub use remote_slice::RemoteSlice;
pub use routing_object::{RoutingObject, RoutingSpec};
pub use secret::Secret;
pub use service::ServiceRow;
pub use service_address::ServiceAddresses;
pub use service_exposure::ServiceExposure;
pub use service_listeners::{ServiceListener, ServiceListeners};
pub use traffic_object::{TrafficObject, TrafficSpec};

/// The source name under which our own cluster's store reports that an imported table is initialised. Remote clusters
/// use `clustermesh/<cluster>`.
pub const KVSTORE: &str = "kvstore";

/// Waits until our own store has been listed. A remote cluster that is down must not delay this.
pub async fn own_store_listed<R: statedb::Row>(table: &statedb::Reader<R>) {
    table.wait_for(|rows| !rows.pending().any(|source| source == KVSTORE)).await;
}

/// Formats an optional value as a table cell; `None` is empty.
fn cell(value: Option<impl ToString>) -> String {
    value.map_or_else(String::new, |value| value.to_string())
}
