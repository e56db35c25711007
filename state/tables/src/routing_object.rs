//! Table `routing-objects`: the objects that say how Envoy routes.
//!
//! Written by `k8s`. The operator reads Ingresses and their class; `envoy` and `loadbalancer` read the configurations.

use std::sync::Arc;

use model::{EnvoyConfig, Ingress};
use statedb::Row;

/// An object, by kind, namespace and name.
#[derive(Debug, Clone, PartialEq)]
pub struct RoutingObject {
    /// Its kind.
    pub kind: &'static str,
    /// Empty for kinds without one.
    pub namespace: Arc<str>,
    /// Its name.
    pub name: Arc<str>,
    /// What it says.
    pub spec: RoutingSpec,
}

/// The content of each kind.
#[derive(Debug, Clone, PartialEq)]
pub enum RoutingSpec {
    /// A CiliumEnvoyConfig, or a clusterwide one.
    Config(Arc<EnvoyConfig>),
    /// An Ingress of our class, or of none.
    Ingress(Arc<Ingress>),
    /// Our IngressClass.
    Class {
        /// Whether Ingresses without a class are ours.
        is_default: bool,
    },
}

impl RoutingObject {
    /// `None` for other kinds.
    pub fn config(&self) -> Option<&Arc<EnvoyConfig>> {
        if let RoutingSpec::Config(config) = &self.spec { Some(config) } else { None }
    }
}

impl Row for RoutingObject {
    type Key = (&'static str, Arc<str>, Arc<str>);
    const TABLE: &'static str = "routing-objects";
    const COLUMNS: &'static [&'static str] = &["KIND", "NAMESPACE", "NAME", "SAYS"];

    fn key(&self) -> Self::Key {
        (self.kind, Arc::clone(&self.namespace), Arc::clone(&self.name))
    }

    fn cells(&self) -> Vec<String> {
        let says = match &self.spec {
            RoutingSpec::Config(config) => format!("listeners: {}", config.listeners.join(" ")),
            RoutingSpec::Ingress(ingress) => format!("paths: {}", ingress.paths.len()),
            RoutingSpec::Class { is_default } => format!("default: {is_default}"),
        };
        vec![self.kind.to_owned(), self.namespace.to_string(), self.name.to_string(), says]
    }
}
