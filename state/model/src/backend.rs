//! A backend of a service.

use std::{fmt, sync::Arc};

use crate::{ClusterId, L3n4Addr, Source};

/// Unique by service, address and source cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Backend {
    pub addr: L3n4Addr,
    /// The names of the service ports that it serves; empty for a single unnamed port.
    pub port_names: Vec<String>,
    pub state: BackendState,
    /// Shared, because several tables have each backend, once for each port.
    pub place: Arc<Place>,
    /// The cluster that announced it; `NONE` for this cluster.
    pub cluster_id: ClusterId,
    pub source: Source,
}

/// The location of a backend, if known, and the zones whose clients should prefer it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Place {
    pub node: Option<String>,
    pub zone: Option<String>,
    /// Zones whose clients should use this backend.
    pub for_zones: Vec<String>,
}

/// Only active backends get new connections while there are any.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub enum BackendState {
    #[default]
    Active,
    /// Shutting down, but still serving: used for new connections only if no backend is active.
    Terminating,
    Quarantined,
    Maintenance,
}

// === impl BackendState ===

impl BackendState {
    /// Converts the conditions of a Kubernetes endpoint: ready is active; otherwise serving and terminating is
    /// terminating; everything else gets no traffic. A missing `ready` or `serving` is true, as the API defines it.
    pub fn of_conditions(ready: Option<bool>, serving: Option<bool>, terminating: Option<bool>) -> Self {
        match (ready.unwrap_or(true), serving.unwrap_or(true), terminating.unwrap_or(false)) {
            (true, ..) => Self::Active,
            (false, true, true) => Self::Terminating,
            _ => Self::Maintenance,
        }
    }

    /// Whether it can serve connections: it is active or terminating.
    pub fn is_healthy(self) -> bool {
        matches!(self, Self::Active | Self::Terminating)
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Terminating => "terminating",
            Self::Quarantined => "quarantined",
            Self::Maintenance => "maintenance",
        }
    }
}

impl fmt::Display for BackendState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}
