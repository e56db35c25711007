//! The EndpointSlices that an operator keeps: copies of those of an exported Service, and those with remote backends.

use std::collections::BTreeMap;

use k8s::write::Write;
use k8s::write::object;
use model::{ServiceName, SlicePort};
use serde_json::Value;
use tables::MeshData;

use super::plan::World;
use super::slice::{MANAGED_BY, SOURCE_CLUSTER, Slice};
use super::{is_global, items, text};
use crate::remote_clusters::is_unread;

const OF_THIS_CLUSTER: &str = "endpointslice-local-mcsapi-controller.cilium.io";
/// Agents skip these slices: they read the backends from the remote clusters themselves.
const OF_REMOTE_CLUSTER: &str = "endpointslice-mesh-controller.cilium.io";
pub(super) const MANAGERS: [&str; 2] = [OF_THIS_CLUSTER, OF_REMOTE_CLUSTER];
const SYNCHRONISE: &str = "service.cilium.io/global-sync-endpoint-slices";

/// What the annotation of an object says about slices with remote backends.
pub(super) fn is_synchronised(object: &Value, by_default: bool) -> bool {
    object["metadata"]["annotations"][SYNCHRONISE].as_str().map_or(by_default, |it| it.eq_ignore_ascii_case("true"))
}

/// Whether a Service gets slices with remote backends.
pub(super) fn are_wanted(service: &Value, by_default: bool) -> bool {
    is_global(service) && is_synchronised(service, by_default)
}

/// Copies the slices of an exported Service for the derived one.
pub(super) fn of_this_cluster(world: &World<'_>, exported: &ServiceName, derived: &Value) -> Vec<Value> {
    let Some(row) = world.services.get(exported) else { return Vec::new() };
    // If an older export has given the port's name to another number, its clients must not come here.
    let is_imported = |port: &SlicePort| {
        let name = port.name.as_deref().unwrap_or_default();
        let ours = row.service.ports.iter().find(|it| it.name == name);
        let theirs = items(&derived["spec"]["ports"]).find(|it| text(&it["name"]) == name);
        ours.zip(theirs).is_some_and(|(ours, it)| it["port"] == ours.port && it["protocol"] == ours.proto.to_string())
    };
    let copy = |data: &MeshData| {
        let MeshData::Slice(slice) = data else { return None };
        let ports: Vec<SlicePort> = slice.ports.iter().filter(|port| is_imported(port)).cloned().collect();
        let part =
            Slice { id: slice.name.to_string(), family: slice.family, ports, endpoints: slice.endpoints.clone() };
        part.object(derived, &world.options.cluster, OF_THIS_CLUSTER)
    };
    world.own.by("service", exported.to_string().as_str()).filter_map(|row| copy(&row.data)).collect()
}

/// The slices with the backends that remote clusters have for a Service.
pub(super) fn of_remote_clusters(world: &World<'_>, name: &ServiceName, service: &Value) -> Vec<Value> {
    let name = name.to_string();
    let mut parts = Vec::new();
    for row in world.remote_services.by("service", name.as_str()) {
        parts.extend(Slice::of_service(&row.service).into_iter().map(|part| (&row.service.cluster, part)));
    }
    for row in world.remote_slices.by("service", name.as_str()) {
        parts.extend(Slice::of_slice(&row.slice).into_iter().map(|part| (&row.slice.cluster, part)));
    }
    parts.into_iter().filter_map(|(cluster, part)| part.object(service, cluster, OF_REMOTE_CLUSTER)).collect()
}

/// Makes the observed slices equal to the wanted ones. Those of a cluster that has not been read yet stay.
pub(super) fn writes<'a>(
    world: &World<'_>,
    observed: impl Iterator<Item = &'a Value>,
    wanted: Vec<Value>,
) -> Vec<Write> {
    let mut observed: BTreeMap<&str, &Value> = observed.map(|it| (text(&it["metadata"]["name"]), it)).collect();
    let mut writes = Vec::new();
    for mut slice in wanted {
        let before = observed.remove(text(&slice["metadata"]["name"]));
        if let Some(before) = before {
            let mut metadata = before["metadata"].clone();
            for field in ["labels", "ownerReferences"] {
                metadata[field] = slice["metadata"][field].take();
            }
            slice["metadata"] = metadata;
        }
        writes.extend(object::update(before, slice));
    }
    let is_stale = |slice: &&Value| {
        let labels = &slice["metadata"]["labels"];
        let cluster = text(&labels[SOURCE_CLUSTER]);
        labels[MANAGED_BY] == OF_THIS_CLUSTER
            || !(is_unread(&world.remote_services, cluster) || is_unread(&world.remote_slices, cluster))
    };
    writes.extend(observed.into_values().filter(is_stale).map(object::delete));
    writes
}
