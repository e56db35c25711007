//! The types and paths of the agent's local API, which is HTTP/1.1 over a Unix socket with Cilium's names, and the
//! events of `monitor.sock`.
//!
//! The agent serves it; the CNI plugin and the command line use it. This crate has only types: no sockets, and no
//! conversions from other types.

mod address;
mod alarms;
mod bgp;
mod cluster_health;
mod cluster_mesh;
mod config;
mod data_path;
mod encryption;
mod endpoint;
mod endpoint_log;
mod event;
mod examination;
mod fqdn;
mod healthz;
mod identity;
mod ip;
mod ipam;
mod map;
mod mesh_view;
mod metric;
mod node;
pub mod paths;
mod policy;
mod policy_trace;
mod service;
mod statedb;

pub use address::{AddressPair, FamilyAddress};
pub use alarms::{AlarmGroup, AlarmSummary};
pub use bgp::{BgpFamily, BgpGracefulRestart, BgpPeer, BgpRoute};
pub use cluster_health::{ClusterHealth, Connectivity, HealthSummary, HostHealth, NodeHealth, PathHealth, SelfName};
pub use cluster_mesh::{ClusterMesh, RemoteCluster, RemoteConfig, RemoteSynced};
pub use config::{Addressing, Config, Dns};
pub use data_path::{Conflict, DataPaths, Overlap, PeerPath};
pub use encryption::{
    EncryptionOfNode, EncryptionStatus, IpsecStatus, UnderlayCapture, WireguardInterface, WireguardPeer,
    WireguardStatus,
};
pub use endpoint::{
    BY_HAND, Endpoint, EndpointChangeRequest, EndpointNetworking, EndpointPolicy, EndpointStatus, ExternalIdentifiers,
};
pub use endpoint_log::{EndpointChange, EndpointHealth};
pub use event::{Event, EventTuple, LabelledIdentity};
pub use examination::{Examination, Examinations, Finding, Layer, ManifestHashes, Severity};
pub use fqdn::DnsLookup;
pub use healthz::{
    Controller, Healthz, IpamStatus, KvstoreDetail, MapUse, RejectedCount, SourceStaleness, State, Status, Versions,
};
pub use identity::Identity;
pub use ip::{IpEntry, IpMetadata};
pub use ipam::{IpamReservation, IpamResponse, IpamUse};
pub use map::{Map, MapEvent, MapRow};
pub use mesh_view::{AgentState, ClusterView, LATE_SECS, MeshView, MeshViews, NodeView};
pub use metric::Metric;
pub use node::{NODES_BEHIND, Node, PREPARED_FOR_DOWNGRADE};
pub use policy::{PolicyEntry, RefusedPolicy, Selector};
pub use policy_trace::{PolicyTrace, TraceDirection, TraceParty, TraceVerdict};
pub use service::{Backend, FrontendAddress, Service};
pub use statedb::{Realized, Table};

/// The response to a failed request.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Error {
    /// The message: what failed, why, and how to fix it.
    pub message: String,
}
