//! Decides which writes are due for one name: that of an import, or of a global Service.

use std::time::SystemTime;

use k8s::Observed;
use k8s::write::{Write, object};
use model::ServiceName;
use reflector::RemoteExport;
use serde_json::Value;
use statedb::Snapshot;
use tables::{MeshObject, Namespace, RemoteService, RemoteSlice, ServiceRow};

use super::{Options, derived_service, export_status, import, is_label, items, slices, text};
use crate::database::Tables;
use crate::remote_clusters::is_unread;
use crate::service_imports::{self, merge};

/// Everything that the decision depends on.
pub(super) struct World<'a> {
    pub(super) options: &'a Options,
    pub(super) now: SystemTime,
    observed: Snapshot<Observed>,
    namespaces: Snapshot<Namespace>,
    pub(super) services: Snapshot<ServiceRow>,
    /// Our ServiceExports and EndpointSlices.
    pub(super) own: Snapshot<MeshObject>,
    remote_exports: Snapshot<RemoteExport>,
    pub(super) remote_services: Snapshot<RemoteService>,
    pub(super) remote_slices: Snapshot<RemoteSlice>,
}

// === impl World ===

impl<'a> World<'a> {
    pub(super) fn new(options: &'a Options, tables: &Tables, observed: Snapshot<Observed>, now: SystemTime) -> Self {
        Self {
            options,
            now,
            observed,
            namespaces: tables.namespaces.read.snapshot(),
            services: tables.services.read.snapshot(),
            own: tables.mesh_objects.read.snapshot(),
            remote_exports: tables.remote_exports.read.snapshot(),
            remote_services: tables.remote_services.read.snapshot(),
            remote_slices: tables.remote_slices.read.snapshot(),
        }
    }

    /// Whether all objects of this cluster are known. Remote clusters are not waited for.
    pub(super) fn is_complete(&self) -> bool {
        self.observed.is_initialised()
            && self.namespaces.is_initialised()
            && self.services.is_initialised()
            && self.own.is_initialised()
    }

    /// What has not been read of remote clusters yet.
    pub(super) fn unread(&self) -> Vec<String> {
        let backends = self.remote_services.pending().chain(self.remote_slices.pending());
        self.remote_exports.pending().chain(backends).map(str::to_owned).collect()
    }

    /// All names for which something may be due.
    pub(super) fn subjects(&self) -> impl Iterator<Item = ServiceName> {
        let observed = self.observed.iter().filter_map(|row| row.subject.parse().ok());
        observed.chain(self.remote_exports.iter().map(|row| row.0.name.clone()))
    }

    /// The import of a derived Service; any other name stands for itself.
    pub(super) fn subject_of(&self, name: ServiceName) -> ServiceName {
        let row = self.observed.get(&("Service", name.to_string().into()));
        row.and_then(|row| row.subject.parse().ok()).unwrap_or(name)
    }

    pub(super) fn is_global(&self, name: &ServiceName) -> bool {
        tables::is_global_namespace(&self.namespaces, name.namespace(), self.options.global_by_default)
    }

    pub(super) fn plan(&self, name: &ServiceName) -> Vec<Write> {
        // A cluster imports only into namespaces that it has.
        if self.namespaces.get(&name.namespace().into()).is_none() || !is_label(name.name()) {
            return Vec::new();
        }
        let (mut writes, mut wanted) = (Vec::new(), Vec::new());
        if self.options.imports {
            self.plan_import(name, &mut writes, &mut wanted);
        }
        if let Some(service) = self.get("Service", name).filter(|_| self.options.global_slices && self.is_global(name))
            && slices::are_wanted(service, derived_service::is_headless(service))
        {
            wanted.extend(slices::of_remote_clusters(self, name, service));
        }
        let subject = name.to_string();
        let observed = self.observed.by("subject", subject.as_str()).filter(|row| row.kind == "EndpointSlice");
        writes.extend(slices::writes(self, observed.map(|row| &row.object), wanted));
        writes
    }

    fn plan_import(&self, name: &ServiceName, writes: &mut Vec<Write>, wanted_slices: &mut Vec<Value>) {
        let own = service_imports::own_export(&self.options.cluster, name, &self.services, &self.own);
        let own = own.filter(|_| self.is_global(name));
        let is_exported = own.is_some();
        let merged = merge(&service_imports::all_exports(name, own, &self.remote_exports));
        if let Some(export) = self.get("ServiceExport", name) {
            writes.extend(export_status::write(self, name, export, merged.as_ref().filter(|_| is_exported)));
        }
        let Some(derived) = k8s::derived_name(name) else { return };
        let (observed, service) = (self.get("ServiceImport", name), self.get("Service", &derived));
        if observed.is_some_and(import::is_foreign) {
            return;
        }
        let mut exporters = observed.into_iter().flat_map(|import| items(&import["status"]["clusters"]));
        let is_partial = exporters.any(|it| is_unread(&self.remote_exports, text(&it["cluster"])));
        let merged = merged.as_ref().filter(|_| !is_partial);
        let Some(observed) = observed.filter(|_| is_partial || merged.is_some()) else {
            // Kubernetes deletes objects with their owners, but only where its garbage collector runs, and later.
            let owned = service.filter(|it| it["metadata"]["ownerReferences"][0]["kind"] == "ServiceImport");
            writes.extend(observed.into_iter().chain(owned.filter(|_| merged.is_none())).map(object::delete));
            writes.extend(merged.map(|merged| import::create(merged, &derived)));
            return;
        };
        writes.extend(import::write(self, name, observed, merged, service));
        if !self.is_global(name) {
            return writes.extend(service.map(object::delete));
        }
        writes.extend(derived_service::write(observed, &derived, service));
        let Some(service) = service else { return };
        if is_exported {
            wanted_slices.extend(slices::of_this_cluster(self, name, service));
        }
        if slices::are_wanted(service, true) {
            wanted_slices.extend(slices::of_remote_clusters(self, &derived, service));
        }
    }

    fn get(&self, kind: &'static str, name: &ServiceName) -> Option<&Value> {
        self.observed.get(&(kind, name.to_string().into())).map(|row| &row.object)
    }
}
