//! The ServiceImport of a service that some cluster exports.

use k8s::write::Write;
use k8s::write::object::{self, Condition, set_field};
use model::ServiceName;
use serde_json::{Value, json};
use wire::service_export::{ExportPort, SessionAffinity};

use super::plan::World;
use super::{derived_service, items, slices, text};
use crate::Merged;

/// The annotation with the name of the derived Service.
const DERIVED_SERVICE: &str = "multicluster.kubernetes.io/derived-service";
/// The annotation with the address families that all exports have.
pub(super) const FAMILIES: &str = "clustermesh.cilium.io/supported-ip-families";

/// Whether a person or another controller has written the import. It is left alone.
pub(super) fn is_foreign(import: &Value) -> bool {
    [DERIVED_SERVICE, FAMILIES].iter().all(|key| import["metadata"]["annotations"][key].is_null())
}

pub(super) fn create(merged: &Merged, derived: &ServiceName) -> Write {
    let name = &merged.service.name;
    let mut import = json!({
        "apiVersion": "multicluster.x-k8s.io/v1beta1", "kind": "ServiceImport",
        "metadata": {"namespace": name.namespace(), "name": name.name()},
    });
    describe(&mut import, merged, derived);
    object::update(None, import).expect("a missing object is always created")
}

/// The next write. Without `merged` some exports are not known yet, and the description stays as it is.
pub(super) fn write(
    world: &World<'_>,
    name: &ServiceName,
    observed: &Value,
    merged: Option<&Merged>,
    service: Option<&Value>,
) -> Option<Write> {
    let mut wanted = observed.clone();
    if let Some(merged) = merged {
        describe(&mut wanted, merged, &k8s::derived_name(name)?);
    }
    let is_headless = wanted["spec"]["type"] == "Headless";
    let service = service.filter(|it| world.is_global(name) && derived_service::is_headless(it) == is_headless);
    let ips = service.filter(|_| !is_headless).map(|service| addresses(&wanted, service)).unwrap_or_default();
    let (reason, message) = match service {
        _ if !world.is_global(name) => ("NamespaceNotGlobal", "the namespace is not global in this cluster"),
        None => ("Pending", "the derived Service does not exist yet; the operator's log says why, if this lasts"),
        Some(_) if !is_headless && ips.is_empty() => {
            ("IPFamilyNotSupported", "this cluster has no Service range of an address family of the exports")
        }
        Some(_) => ("Ready", "the service is imported"),
    };
    set_field(&mut wanted["spec"], "ips", ips.into());
    let ready = Condition { kind: "Ready", holds: reason == "Ready", reason, message: message.to_owned() };
    let mut status = object::with_conditions(observed, &[ready], world.now);
    if let Some(merged) = merged {
        status["clusters"] = merged.clusters.iter().map(|cluster| json!({"cluster": cluster.as_str()})).collect();
    }
    let has_slices = world.is_global(name) && slices::is_synchronised(observed, true);
    status["endpointSliceObjects"] = if has_slices { "Present" } else { "Absent" }.into();
    // One write at a time: each changes the `resourceVersion` that the next one must name.
    object::update(Some(observed), wanted).or_else(|| object::update_status(observed, status))
}

fn describe(import: &mut Value, merged: &Merged, derived: &ServiceName) {
    let service = &merged.service;
    let mut annotations = json!(service.annotations);
    annotations[DERIVED_SERVICE] = derived.name().into();
    set_field(&mut annotations, FAMILIES, service.ip_families.join(",").into());
    import["metadata"]["annotations"] = annotations;
    set_field(&mut import["metadata"], "labels", json!(service.labels));
    let spec = &mut import["spec"];
    spec["type"] = if service.headless { "Headless" } else { "ClusterSetIP" }.into();
    spec["ports"] = service.ports.iter().map(port).collect();
    let (affinity, timeout) = match service.session_affinity {
        SessionAffinity::None => ("None", None),
        SessionAffinity::ClientIp { timeout_secs } => ("ClientIP", timeout_secs),
    };
    spec["sessionAffinity"] = affinity.into();
    set_field(spec, "sessionAffinityConfig", timeout.map(|secs| json!({"clientIP": {"timeoutSeconds": secs}})).into());
    set_field(spec, "ipFamilies", json!(service.ip_families));
    set_field(spec, "internalTrafficPolicy", json!(service.internal_traffic_policy));
    set_field(spec, "trafficDistribution", json!(service.traffic_distribution));
}

fn port(port: &ExportPort) -> Value {
    let protocol = if port.protocol.is_empty() { "TCP" } else { &port.protocol };
    let mut value = json!({"port": port.port, "protocol": protocol});
    set_field(&mut value, "name", json!(port.name));
    set_field(&mut value, "appProtocol", json!(port.app_protocol));
    value
}

/// The addresses of the derived Service, in the order of the import's families. Cilium 1.18 exports no families.
fn addresses(import: &Value, service: &Value) -> Vec<Value> {
    let ips = || items(&service["spec"]["clusterIPs"]).cloned();
    let of_family = |family: &Value| ips().find(|ip| text(ip).contains(':') == (family == "IPv6"));
    match import["spec"]["ipFamilies"].as_array() {
        Some(families) => families.iter().filter_map(of_family).collect(),
        None => ips().collect(),
    }
}
