//! Decides which namespaces are global, so that other clusters see their services and pods.

use model::{GlobalNamespaces, ServiceName};
use statedb::{Changes, Reader, Row, Snapshot};
use tables::{Namespace, ServiceRow};
use tokio::sync::watch;

/// Where namespaces are read.
#[derive(Clone)]
pub(crate) struct Inputs {
    pub(crate) namespaces: Reader<Namespace>,
    /// Whether namespaces that do not say so are global; `None` until that is known.
    pub(crate) global_by_default: watch::Receiver<Option<bool>>,
}

/// The current namespaces, and their changes.
pub(crate) struct Namespaces {
    inputs: Inputs,
    changes: Changes<Namespace>,
    now: Snapshot<Namespace>,
    by_default: Option<bool>,
}

// === impl Namespaces ===

impl Namespaces {
    pub(crate) fn new(inputs: Inputs) -> Self {
        let (changes, now) = (inputs.namespaces.changes(), inputs.namespaces.snapshot());
        Self { inputs, changes, now, by_default: None }
    }

    /// Takes over changed namespaces. Returns the services in them, whose exports must be computed again.
    pub(crate) fn drain(&mut self, services: &Snapshot<ServiceRow>) -> Vec<ServiceName> {
        let (changed, now) = self.changes.drain_with_snapshot();
        self.now = now;
        let by_default = *self.inputs.global_by_default.borrow_and_update();
        if std::mem::replace(&mut self.by_default, by_default) != by_default {
            return services.iter().map(|row| row.key()).collect();
        }
        let is_in = |name: &ServiceName| changed.iter().any(|change| *change.row().name == *name.namespace());
        if changed.is_empty() { Vec::new() } else { services.iter().map(|row| row.key()).filter(is_in).collect() }
    }

    pub(crate) fn is_initialised(&self) -> bool {
        self.now.is_initialised() && self.by_default.is_some()
    }

    /// Whether the namespace of the service is global.
    pub(crate) fn has_global(&self, service: &ServiceName) -> bool {
        tables::is_global_namespace(&self.now, service.namespace(), self.by_default == Some(true))
    }

    /// The same for all namespaces, as the API server needs it.
    pub(crate) fn global(&self) -> GlobalNamespaces {
        let by_default = self.by_default == Some(true);
        let exceptions = self.now.iter().filter(|row| row.is_global == Some(!by_default));
        GlobalNamespaces { by_default, exceptions: exceptions.map(|row| row.name.to_string()).collect() }
    }

    /// Differs whenever [`Self::global`] may.
    pub(crate) fn revision(&self) -> (u64, Option<bool>) {
        (self.now.revision(), self.by_default)
    }

    pub(crate) async fn wait(&mut self) {
        tokio::select! {
            () = self.changes.wait() => {}
            Ok(()) = self.inputs.global_by_default.changed() => {}
        }
    }
}
