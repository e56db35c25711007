//! An object of Gateway API, or one that only it refers to.

use std::fmt;
use std::sync::Arc;

use super::{Route, spec};

pub const GROUP: &str = "gateway.networking.k8s.io";

/// The class that the chart makes.
pub const CLASS: &str = "cilium";

pub mod kind {
    pub const CLASS: &str = "GatewayClass";
    pub const GATEWAY: &str = "Gateway";
    pub const LISTENER_SET: &str = "ListenerSet";
    pub const HTTP: &str = "HTTPRoute";
    pub const GRPC: &str = "GRPCRoute";
    pub const TLS: &str = "TLSRoute";
    pub const TCP: &str = "TCPRoute";
    pub const UDP: &str = "UDPRoute";
    pub const GRANT: &str = "ReferenceGrant";
    pub const BACKEND_TLS: &str = "BackendTLSPolicy";
    /// Of the group cilium.io.
    pub const PARAMETERS: &str = "CiliumGatewayClassConfig";
    pub const CONFIG_MAP: &str = "ConfigMap";
}

const V1: &str = "gateway.networking.k8s.io/v1";
const BETA: &str = "gateway.networking.k8s.io/v1beta1";
const ALPHA2: &str = "gateway.networking.k8s.io/v1alpha2";
const ALPHA3: &str = "gateway.networking.k8s.io/v1alpha3";

/// Each kind with its plural, and with its versions from the newest.
pub const KINDS: [(&str, &str, &[&str]); 11] = [
    (kind::CLASS, "gatewayclasses", &[V1, BETA]),
    (kind::GATEWAY, "gateways", &[V1, BETA]),
    (kind::LISTENER_SET, "listenersets", &[V1]),
    (kind::HTTP, "httproutes", &[V1, BETA]),
    (kind::GRPC, "grpcroutes", &[V1, ALPHA2]),
    (kind::TLS, "tlsroutes", &[V1, ALPHA3, ALPHA2]),
    (kind::TCP, "tcproutes", &[V1, ALPHA2]),
    (kind::UDP, "udproutes", &[V1, ALPHA2]),
    (kind::GRANT, "referencegrants", &[V1, BETA, ALPHA2]),
    (kind::BACKEND_TLS, "backendtlspolicies", &[V1, ALPHA3]),
    (kind::PARAMETERS, "ciliumgatewayclassconfigs", &["cilium.io/v2alpha1"]),
];

#[derive(Debug, Clone, PartialEq)]
pub struct Object {
    pub meta: Meta,
    pub spec: Spec,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Meta {
    pub kind: &'static str,
    pub api_version: String,
    /// Empty for a class.
    pub namespace: Arc<str>,
    pub name: Arc<str>,
    /// Empty without an API server, like the next.
    pub uid: String,
    /// As Kubernetes writes it, so older ones sort first.
    pub created: String,
    pub generation: i64,
    /// The paths of fields that have no effect.
    pub unused: Vec<String>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Spec {
    Class(spec::Class),
    Parameters(spec::Parameters),
    Gateway(Box<spec::Gateway>),
    ListenerSet(spec::ListenerSet),
    Route(Route),
    Grant(spec::Grant),
    BackendTls(spec::BackendTls),
    /// `ca.crt` of a ConfigMap in a directory. It is for the [`super::Lookup`].
    Authorities(String),
}

impl fmt::Display for Meta {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &*self.namespace {
            "" => write!(f, "{} {}", self.kind, self.name),
            namespace => write!(f, "{} {namespace}/{}", self.kind, self.name),
        }
    }
}
