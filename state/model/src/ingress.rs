//! An Ingress, with what Cilium's annotations say.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use crate::{HttpPattern, SecretName, ServiceRef};

#[derive(Debug, Clone, PartialEq, Default)]
pub struct Ingress {
    pub namespace: Arc<str>,
    pub name: Arc<str>,
    pub uid: String,
    /// As Kubernetes writes it, so older ones sort first. Empty if the object has none.
    pub created: String,
    /// Whether it names [`Self::CLASS`]. Otherwise it names no class.
    pub has_class: bool,
    pub labels: BTreeMap<String, String>,
    pub annotations: BTreeMap<String, String>,
    pub paths: Vec<IngressPath>,
    /// Those of the rules without paths.
    pub bare_hosts: Vec<String>,
    pub default_backend: Option<ServiceRef>,
    pub tls: Vec<IngressTls>,
    pub settings: IngressSettings,
}

#[derive(Debug, Clone, PartialEq)]
pub struct IngressPath {
    /// `None` for all hosts that no rule names. It may begin with `*.`, which stands for one label.
    pub host: Option<String>,
    pub path: PathMatch,
    pub backend: ServiceRef,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum PathMatch {
    Exact(String),
    Expression(HttpPattern),
    /// Whole segments, without a slash at the end. Empty for all paths.
    Prefix(String),
}

#[derive(Debug, Clone, PartialEq)]
pub struct IngressTls {
    pub hosts: Vec<String>,
    pub secret: Option<SecretName>,
}

/// `None` leaves it to the options.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct IngressSettings {
    pub is_shared: Option<bool>,
    pub is_node_port: bool,
    /// For HTTP and for HTTPS.
    pub node_ports: [Option<u16>; 2],
    pub host_port: Option<u16>,
    pub balancer_class: Option<String>,
    pub is_local: bool,
    pub is_passthrough: bool,
    /// It asks for a guard that is missing. It keeps its hosts and paths, or a wider rule could serve them.
    pub is_closed: bool,
    pub forces_https: Option<bool>,
    pub timeout: Option<Duration>,
}

impl Ingress {
    pub const KIND: &'static str = "Ingress";
    pub const CLASS: &'static str = "cilium";
    /// The backend that the Services of Ingresses have, because some load balancers announce no Service without one.
    pub const PLACEHOLDER: ([u8; 4], u16) = ([192, 192, 192, 192], 9999);
}
