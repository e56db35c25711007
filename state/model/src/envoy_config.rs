//! A CiliumEnvoyConfig: resources for Envoy, and the Services that lead to its listeners.

use std::{collections::BTreeSet, fmt, sync::Arc};

use crate::{SecretName, Selector, ServiceName, UdpRoute};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EnvoyConfigName {
    /// Empty for a clusterwide one.
    pub namespace: Arc<str>,
    pub name: Arc<str>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct EnvoyConfig {
    pub name: EnvoyConfigName,
    pub uid: String,
    /// The nodes that use it.
    pub nodes: Selector,
    /// Whether backends see the address of a client that is a pod of the node. Otherwise they see the node's ingress address.
    pub keeps_source: bool,
    pub services: Vec<ServiceRedirect>,
    /// The ports of Services whose backends a cluster gets if it names no port. Of other Services it gets all.
    pub backend_ports: Vec<ServiceRef>,
    /// A JSON array, which has been checked.
    pub resources: Arc<str>,
    /// The namespace whose objects it is of or was made for; empty for an administrator's clusterwide one.
    pub tenant: Arc<str>,
    /// Whether it was made for Ingresses or for objects of Gateway API.
    pub is_generated: bool,
    /// About how many bytes of Envoy's memory they take.
    pub memory: usize,
    /// The part of it that counts for the tenant. Other namespaces have asked for the rest.
    pub tenants_memory: usize,
    /// Of the listeners with an address of their own, on the host's network.
    pub host_ports: Vec<u16>,
    /// The names of the listeners among them.
    pub listeners: Vec<String>,
    /// What they refer to.
    pub backends: BTreeSet<ServiceName>,
    pub secrets: BTreeSet<SecretName>,
    /// Only a clusterwide one has it.
    pub udp: Option<UdpRoute>,
}

/// The namespaces in which agents read copies of the Secrets of configurations. Without one they read the Secret itself.
#[derive(Debug, Clone, Default)]
pub struct SecretCopies {
    pub of_gateways: Option<String>,
    pub of_others: Option<String>,
}

/// Ports of a Service whose connections go to a listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServiceRedirect {
    pub service: ServiceName,
    /// Empty for all of TCP.
    pub ports: Vec<u16>,
    pub listener: String,
}

/// A port of a Service.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ServiceRef {
    pub service: ServiceName,
    /// Its number or its name.
    pub port: String,
}

/// The listener that a rule of a policy names.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ListenerRef {
    /// Of several for one peer and port, the least counts. That is the first by priority.
    pub priority: u8,
    pub config: EnvoyConfigName,
    pub name: String,
}

/// What the annotations of a Service say about balancing by request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct RequestBalancing {
    pub is_enabled: Option<bool>,
    /// One of [`Self::ALGORITHMS`].
    pub algorithm: Option<&'static str>,
}

impl RequestBalancing {
    pub const ALGORITHMS: [&'static str; 3] = ["round_robin", "least_request", "random"];
}

impl SecretCopies {
    /// The Secret that agents read for one that a configuration names.
    pub fn source_of(&self, config: &EnvoyConfigName, secret: &SecretName) -> SecretName {
        let is_of_gateway = config.namespace.is_empty() && config.name.starts_with(EnvoyConfigName::OF_GATEWAY);
        let namespace = if is_of_gateway { &self.of_gateways } else { &self.of_others };
        namespace.as_ref().map_or_else(|| secret.clone(), |namespace| secret.copy_in(namespace))
    }
}

impl EnvoyConfigName {
    /// How the names of those begin that are made for Gateways.
    pub const OF_GATEWAY: &'static str = "cilium-gateway.";
    pub const KIND: &'static str = "CiliumEnvoyConfig";
    pub const CLUSTERWIDE_KIND: &'static str = "CiliumClusterwideEnvoyConfig";

    /// For one that the operator makes of other objects: their namespace, which is empty for the shared Ingresses.
    pub fn made_for(&self) -> Option<&str> {
        let mut parts = self.name.split('.');
        let is_made = matches!(parts.next(), Some("cilium-gateway" | "cilium-ingress" | "cilium-mesh"));
        (self.namespace.is_empty() && is_made).then(|| parts.next().unwrap_or_default())
    }

    pub fn kind(&self) -> &'static str {
        if self.namespace.is_empty() { Self::CLUSTERWIDE_KIND } else { Self::KIND }
    }
}

impl fmt::Display for EnvoyConfigName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &*self.namespace {
            "" => write!(f, "{} {}", self.kind(), self.name),
            namespace => write!(f, "{} {namespace}/{}", self.kind(), self.name),
        }
    }
}
