//! Decides which namespaces are global, so that other clusters see their services and pods.

use model::{GlobalNamespaces, ServiceName};
use statedb::{Changes, Reader, Row, Snapshot};
use tables::{Namespace, ServiceRow};

/// Where namespaces are read.
#[derive(Clone)]
pub(crate) struct Inputs {
    pub(crate) namespaces: Reader<Namespace>,
    /// Whether namespaces that do not say so are global.
    pub(crate) global_by_default: bool,
}

/// The current namespaces, and their changes.
pub(crate) struct Namespaces {
    inputs: Inputs,
    changes: Changes<Namespace>,
    now: Snapshot<Namespace>,
}

// === impl Namespaces ===

impl Namespaces {
    pub(crate) fn new(inputs: Inputs) -> Self {
        let (changes, now) = (inputs.namespaces.changes(), inputs.namespaces.snapshot());
        Self { inputs, changes, now }
    }

    /// Takes over changed namespaces. Returns the services in them, whose exports must be computed again.
    pub(crate) fn drain(&mut self, services: &Snapshot<ServiceRow>) -> Vec<ServiceName> {
        let (changed, now) = self.changes.drain_with_snapshot();
        self.now = now;
        let is_in = |name: &ServiceName| changed.iter().any(|change| *change.row().name == *name.namespace());
        if changed.is_empty() { Vec::new() } else { services.iter().map(|row| row.key()).filter(is_in).collect() }
    }

    pub(crate) fn is_initialised(&self) -> bool {
        self.now.is_initialised()
    }

    /// Whether the namespace of the service is global.
    pub(crate) fn has_global(&self, service: &ServiceName) -> bool {
        tables::is_global_namespace(&self.now, service.namespace(), self.inputs.global_by_default)
    }

    /// The same for all namespaces, as the API server needs it.
    pub(crate) fn global(&self) -> GlobalNamespaces {
        let by_default = self.inputs.global_by_default;
        let exceptions = self.now.iter().filter(|row| row.is_global == Some(!by_default));
        GlobalNamespaces { by_default, exceptions: exceptions.map(|row| row.name.to_string()).collect() }
    }

    pub(crate) fn revision(&self) -> u64 {
        self.now.revision()
    }

    pub(crate) async fn wait(&mut self) {
        self.changes.wait().await;
    }
}
