//! The global Service behind a ServiceImport. The API server gives it the addresses of the import.

use k8s::write::Write;
use k8s::write::object::{self, set_field};
use model::{IMPORTED_SERVICE, ServiceName, Sharing};
use serde_json::{Value, json};

use super::items;

pub(super) fn is_headless(service: &Value) -> bool {
    service["spec"]["clusterIP"] == "None"
}

pub(super) fn write(import: &Value, name: &ServiceName, observed: Option<&Value>) -> Option<Write> {
    let wants_headless = import["spec"]["type"] == "Headless";
    // A cluster IP cannot be changed.
    if let Some(service) = observed.filter(|service| is_headless(service) != wants_headless) {
        return Some(object::delete(service));
    }
    let mut service = observed.cloned().unwrap_or_else(|| {
        json!({
            "apiVersion": "v1", "kind": "Service", "metadata": {"namespace": name.namespace(), "name": name.name()},
            "spec": {"clusterIP": if wants_headless { "None" } else { "" }},
        })
    });
    let metadata = &mut service["metadata"];
    metadata["ownerReferences"] = object::owned_by(import);
    metadata["labels"] = import["metadata"]["labels"].clone();
    metadata["labels"][IMPORTED_SERVICE] = import["metadata"]["name"].clone();
    metadata["annotations"] = import["metadata"]["annotations"].clone();
    metadata["annotations"][Sharing::GLOBAL[0]] = "true".into();

    let (spec, wanted) = (&mut service["spec"], &import["spec"]);
    spec["type"] = "ClusterIP".into();
    // It gets all families of this cluster, so that its addresses stay when the exports change theirs.
    spec["ipFamilyPolicy"] = "PreferDualStack".into();
    spec["internalTrafficPolicy"] = wanted["internalTrafficPolicy"].as_str().unwrap_or("Cluster").into();
    for field in ["sessionAffinity", "sessionAffinityConfig", "trafficDistribution"] {
        set_field(spec, field, wanted[field].clone());
    }
    let port = |port: &Value| {
        let mut port = port.clone();
        // The default. Without a selector, the EndpointSlices say where the pods listen.
        port["targetPort"] = port["port"].clone();
        port
    };
    set_field(spec, "ports", items(&wanted["ports"]).map(port).collect());
    object::update(observed, service)
}
