//! The data types of Cilium's control plane, as plain values.
//!
//! `wire`, `k8s` and `cni` create them from external input, tables store them, and controllers convert them. Types with
//! rules are created through `try_new`, `FromStr` or a total conversion, so every value is valid.
//!
//! This crate has no serde (only `wire` and `api` know encodings), no async code, no I/O and no clocks. It does not
//! know etcd's keys or the layouts of eBPF maps.

mod aggregate;
mod announcement_policy;
mod backend;
mod balancer_pool;
mod balancing;
pub mod bgp;
mod cidr;
mod cluster;
mod cluster_options;
mod defaults;
mod dns_event;
mod drop_reason;
mod egress_policy;
mod endpoint_slice;
mod entity;
mod envoy_config;
mod event;
mod exposure;
mod fixed_identity;
mod floating_address;
mod given_labels;
mod global_namespaces;
mod global_service;
mod host_port;
mod http_event;
mod http_request;
mod http_rule;
mod identity;
mod ingress;
mod ip_entry;
mod ip_family;
mod ip_texts;
mod label;
mod label_filter;
mod labels;
mod name;
mod name_pattern;
mod named_ports;
mod node;
mod node_services;
mod nodes_behind;
mod peer;
mod pod;
mod pod_range;
mod port;
mod port_labels;
mod port_prefix;
mod port_rule;
mod prefix;
mod protocol;
mod proxy_rules;
mod redirect_policy;
mod references;
mod release;
mod reserved;
mod rule;
mod selector;
mod service;
mod source;
mod udp_route;

pub use aggregate::Aggregates;
pub use announcement_policy::{AnnouncementPolicy, DevicePattern};
pub use backend::{Backend, BackendState, Place};
pub use balancer_pool::{BalancerPool, BalancerRequest};
pub use balancing::{Algorithm, Balancing, ForwardingMode, Maglev};
pub use cidr::{CidrPeer, Families, prefix_of};
pub use cluster::{ClusterId, ClusterIdLayout, ClusterName, InvalidCluster, check_cluster};
pub use cluster_options::{ClusterOptions, ConflictSubject, InvalidClusterOptions, OptionConflict};
pub use defaults::{Defaults, NewDefault, UnknownDefaults};
pub use dns_event::{DnsAnswer, DnsEvent, DnsStep};
pub use drop_reason::DropReason;
pub use egress_policy::{EgressPolicy, EgressSource, Gateway};
pub use endpoint_slice::{EndpointSlice, SERVICE_NAME, SliceEndpoint, SlicePort};
pub use entity::Entity;
pub use envoy_config::{
    EnvoyConfig, EnvoyConfigName, ListenerRef, RequestBalancing, SecretCopies, ServiceRedirect, ServiceRef,
};
pub use event::{DatapathEvent, EventKind, EventTuple, MatchType, TracePoint, TraceReason, Verdict};
pub use exposure::{Assigned, ExposedType, Exposure};
pub use fixed_identity::{FixedIdentities, InvalidFixedIdentity};
pub use floating_address::{FloatingAddress, FloatingCover};
pub use given_labels::{GivenLabels, InvalidGivenLabel};
pub use global_namespaces::{GlobalNamespaces, InvalidGlobalNamespaces};
pub use global_service::{GlobalService, PortMap, ZoneHints};
pub use host_port::{HostPort, InvalidHostPort};
pub use http_event::{HttpEvent, HttpVerdict};
pub use http_request::HttpRequest;
pub use http_rule::{HeaderMatch, HttpPattern, HttpRule, InvalidHttpPattern, Mismatch};
pub use identity::{IdentityScope, NumericIdentity};
pub use ingress::{Ingress, IngressPath, IngressSettings, IngressTls, PathMatch};
pub use ip_entry::IpEntry;
pub use ip_family::IpFamily;
pub use ip_texts::{IpNames, IpTexts};
pub use label::{InvalidLabel, Label};
pub use label_filter::{InvalidLabelRule, LabelFilter};
pub use labels::Labels;
pub use name::{EndpointId, InvalidName, NodeName, ServiceName};
pub use name_pattern::{InvalidNamePattern, NamePattern};
pub use named_ports::{InvalidNamedPort, NamedPort, NamedPorts};
pub use node::{AddressKind, Node, NodeAddress, ZONE};
pub use node_services::{ENVOYS_OWN_PORTS, node_port_reserved_for, node_service_at};
pub use nodes_behind::NodesBehind;
pub use peer::{Peer, Reference, Which};
pub use pod::PodFacts;
pub use pod_range::{DEFAULT_POOL, PodRange, RangeDemand, Wanted};
pub use port::{L3n4Addr, PortProto};
pub use port_prefix::PortPrefix;
pub use port_rule::{PortRule, Ports, Requests};
pub use prefix::{InvalidPrefix, Prefix};
pub use protocol::{Protocol, UnknownProtocol};
pub use proxy_rules::{ProxyRules, SecretName, TlsSecret};
pub use redirect_policy::{RedirectFrontend, RedirectPolicy, RedirectPort};
pub use references::may_refer;
pub use release::{Ability, InvalidRelease, OFF_FOR_DOWNGRADE, Release};
pub use reserved::ReservedIdentity;
pub use rule::{Action, Authentication, DefaultDeny, Direction, Missing, PolicyKind, Rule, RuleEntry, RuleResource};
pub use selector::{InvalidSelector, Operator, Requirement, Selector, SelectorKey};
pub use service::{Affinity, IMPORTED_SERVICE, Prefers, Service, ServicePort, ServiceTraits, Sharing, TargetPort};
pub use source::Source;
pub use udp_route::UdpRoute;

/// Well-known keys of identity labels.
pub mod keys {
    pub const POD_NAMESPACE: &str = "io.kubernetes.pod.namespace";
    pub const NAMESPACE_LABELS: &str = "io.cilium.k8s.namespace.labels.";
    pub const NAMESPACE_NAME: &str = "io.cilium.k8s.namespace.labels.kubernetes.io/metadata.name";
    pub const HOSTNAME: &str = "kubernetes.io/hostname";
    pub const POLICY_PREFIX: &str = "io.cilium.k8s.policy.";
    pub const POLICY_CLUSTER: &str = "io.cilium.k8s.policy.cluster";
    /// The label with which a pod selects a fixed identity.
    pub const FIXED_IDENTITY: &str = "io.cilium.fixed-identity";
    pub const POLICY_SERVICE_ACCOUNT: &str = "io.cilium.k8s.policy.serviceaccount";
}
