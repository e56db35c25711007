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
    set_field(spec, "ports", valid_together(&wanted["ports"]).map(port).collect());
    object::update(observed, service)
}

/// A port without a name must be the only one of its Service. The first port is of the oldest export, which wins.
fn valid_together(ports: &Value) -> impl Iterator<Item = &Value> {
    let has_name = |port: &Value| !port["name"].is_null();
    items(ports).take(1).chain(items(ports).skip(1).filter(move |port| has_name(port) && has_name(&ports[0])))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The API server would refuse the Service, and the older export would lose its clients.
    #[test]
    fn a_younger_export_cannot_make_the_service_invalid() {
        let (unnamed, http, dns) =
            (json!({"port": 1}), json!({"name": "http", "port": 2}), json!({"name": "dns", "port": 3}));
        for (ports, expected) in [(json!([unnamed, http]), vec![1]), (json!([http, unnamed, dns]), vec![2, 3])] {
            let import = json!({"metadata": {"name": "web"}, "spec": {"ports": ports}});
            let service = write(&import, &"shop/derived-a".parse().unwrap(), None).unwrap().body;
            assert_eq!(items(&service["spec"]["ports"]).map(|port| port["port"].clone()).collect::<Vec<_>>(), expected);
        }
    }
}
