//! Table `namespaces`: Namespace objects, for the labels that identities inherit and for what is exported to other
//! clusters.
//!
//! Written by `k8s`; read by `endpoint`, the operator and the clustermesh API server.

use std::collections::BTreeMap;
use std::sync::Arc;

use statedb::{Row, Snapshot};

use crate::PoolChoice;

/// A Namespace.
#[derive(Debug, Clone, PartialEq)]
pub struct Namespace {
    /// Its name.
    pub name: Arc<str>,
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// The pools from which its pods get addresses.
    pub pools: PoolChoice,
    /// Whether the namespace is exported to other clusters. `None` if it has no such annotation.
    pub is_global: Option<bool>,
}

/// Whether a namespace is exported to other clusters: its annotation decides, or else `by_default`.
pub fn is_global_namespace(namespaces: &Snapshot<Namespace>, name: &str, by_default: bool) -> bool {
    namespaces.get(&name.into()).and_then(|row| row.is_global).unwrap_or(by_default)
}

impl Row for Namespace {
    type Key = Arc<str>;
    const TABLE: &'static str = "namespaces";
    const COLUMNS: &'static [&'static str] = &["NAME", "LABELS"];

    fn key(&self) -> Arc<str> {
        Arc::clone(&self.name)
    }

    fn cells(&self) -> Vec<String> {
        let labels = self.labels.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>();
        vec![self.name.to_string(), labels.join(",")]
    }
}
