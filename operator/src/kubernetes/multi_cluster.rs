//! Keeps the Kubernetes objects of services that span clusters.
//!
//! ```text
//!   ServiceExport ──> its conditions
//!   exports of all clusters ──merge──> ServiceImport ──> derived Service ──> its addresses, back in the ServiceImport
//!   EndpointSlices of the exported Service ────────────> EndpointSlices of the derived Service
//!   backends of remote clusters ───────────────────────> EndpointSlices of derived and of headless global Services
//! ```
//! Each arrow starts from what the API server has, so any write may fail or come late. Names and labels are Cilium's.
//! Agents balance the derived Service like any global one; the slices of remote backends are for DNS and kube-proxy.

mod derived_service;
mod export_status;
mod import;
mod plan;
mod slice;
mod slices;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use k8s::write::Write;
use k8s::{Connection, Observed, WatchedKind};
use model::{ClusterName, IMPORTED_SERVICE, SERVICE_NAME, ServiceName, Sharing};
use serde_json::Value;
use statedb::{Change, Reader, Row, Writer};
use tables::MeshData;

use crate::database::Tables;
use plan::World;

/// Which objects are kept.
#[derive(Debug, Clone)]
pub(crate) struct Options {
    pub(crate) cluster: ClusterName,
    /// Those of the Multi-Cluster Services API.
    pub(crate) imports: bool,
    /// EndpointSlices of global Services.
    pub(crate) global_slices: bool,
    /// Whether namespaces that do not say so are global.
    pub(crate) global_by_default: bool,
}

/// Keeps the writes that are due in a table. Runs until the future is dropped.
pub(super) async fn run(connection: Connection, options: &Options, tables: &Tables, writes: Writer<Write>) {
    let (writer, observed) = statedb::table();
    let kinds = WatchedKind::of_mesh_services(options.imports, &slices::MANAGERS);
    let observe = k8s::observe(connection, kinds, subject, writer);
    tokio::select! {
        () = observe => {}
        () = follow(options, tables, observed, writes) => {}
    }
}

/// The name of the import or the global Service that an object belongs to.
fn subject(kind: &'static str, object: &mut Value) -> Option<String> {
    let metadata = &object["metadata"];
    let (name, label) = (metadata["name"].as_str(), |key| metadata["labels"][key].as_str());
    let name = match kind {
        "EndpointSlice" => label(SERVICE_NAME),
        "Service" => name.filter(|name| name.starts_with("derived-") || is_global(object)),
        _ => name,
    }?;
    let name = ServiceName::try_new(metadata["namespace"].as_str()?, name).ok()?;
    let import = label(IMPORTED_SERVICE).and_then(|import| ServiceName::try_new(name.namespace(), import).ok());
    let import = import.filter(|import| k8s::derived_name(import).as_ref() == Some(&name));
    Some(import.unwrap_or(name).to_string())
}

fn is_global(service: &Value) -> bool {
    let annotation = Sharing::GLOBAL.iter().find_map(|key| service["metadata"]["annotations"][key].as_str());
    annotation.is_some_and(|word| word.eq_ignore_ascii_case("true"))
}

async fn follow(options: &Options, tables: &Tables, observed: Reader<Observed>, writes: Writer<Write>) {
    let (mut objects, mut namespaces) = (observed.changes(), tables.namespaces.read.changes());
    let (mut services, mut own) = (tables.services.read.changes(), tables.mesh_objects.read.changes());
    let mut exports = tables.remote_exports.read.changes();
    let (mut backends, mut slices) = (tables.remote_services.read.changes(), tables.remote_slices.read.changes());
    let (mut touched, mut unread) = (BTreeSet::<ServiceName>::new(), Vec::new());
    let mut written: BTreeMap<ServiceName, Vec<Arc<str>>> = BTreeMap::new();
    loop {
        touched.extend(objects.drain().iter().filter_map(|change| change.row().subject.parse().ok()));
        touched.extend(services.drain().iter().map(|change| change.row().key()));
        touched.extend(own.drain().iter().filter_map(|change| match &change.row().data {
            MeshData::Slice(slice) => slice.service(),
            MeshData::ServiceExport(_) => ServiceName::try_new(&change.row().namespace, &change.row().name).ok(),
            MeshData::Identity(..) | MeshData::Ips(_) => None,
        }));
        touched.extend(exports.drain().iter().map(|change| change.row().0.name.clone()));
        touched.extend(backends.drain().iter().map(|change| change.row().service.name.clone()));
        touched.extend(slices.drain().iter().filter_map(|change| change.row().slice.service()));
        let spaces: BTreeSet<Arc<str>> = namespaces.drain().iter().map(Change::row).map(|row| row.key()).collect();
        let world = World::new(options, tables, observed.snapshot(), runtime::wall());
        let has_read_more = std::mem::replace(&mut unread, world.unread()) != unread;
        if has_read_more || !spaces.is_empty() {
            touched.extend(world.subjects().filter(|name| has_read_more || spaces.contains(name.namespace())));
        }
        if world.is_complete() {
            let names: BTreeSet<_> = std::mem::take(&mut touched).into_iter().map(|it| world.subject_of(it)).collect();
            for name in names {
                let due = world.plan(&name);
                // An equal write is sent again: its object may have been created and deleted since.
                let before = written.remove(&name).unwrap_or_default();
                if !due.is_empty() {
                    written.insert(name, due.iter().map(Row::key).collect());
                }
                for path in &before {
                    writes.delete(path);
                }
                for write in due {
                    writes.upsert(write);
                }
            }
        }
        tokio::select! {
            () = objects.wait() => {}
            () = namespaces.wait() => {}
            () = services.wait() => {}
            () = own.wait() => {}
            () = exports.wait() => {}
            () = backends.wait() => {}
            () = slices.wait() => {}
        }
    }
}

/// Whether a text is a DNS label. Names from remote clusters become parts of paths, and of DNS names.
fn is_label(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    (1..=63).contains(&text.len()) && text.bytes().all(is_allowed) && text.trim_matches('-') == text
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
