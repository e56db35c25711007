//! Builds one EndpointSlice.

use std::collections::BTreeMap;
use std::net::IpAddr;

use k8s::write::object::{self, set_field};
use model::{ClusterName, EndpointSlice, GlobalService, IpFamily, SERVICE_NAME, SliceEndpoint, SlicePort};
use serde_json::{Value, json};

use super::{derived_service, import, is_label, items, text};

pub(super) const MANAGED_BY: &str = "endpointslice.kubernetes.io/managed-by";
pub(super) const SOURCE_CLUSTER: &str = "multicluster.kubernetes.io/source-cluster";

/// Kubernetes' limit of endpoints in a slice.
const MAX_ENDPOINTS: usize = 1000;

/// Endpoints of one cluster that have the same family and ports.
pub(super) struct Slice {
    /// Tells it from the other slices of its Service and cluster, and stays while endpoints come and go.
    pub(super) id: String,
    pub(super) family: IpFamily,
    pub(super) ports: Vec<SlicePort>,
    pub(super) endpoints: Vec<SliceEndpoint>,
}

// === impl Slice ===

impl Slice {
    /// Groups the backends of a remote service. A cluster exports only those that serve.
    pub(super) fn of_service(service: &GlobalService) -> Vec<Self> {
        let mut groups: BTreeMap<_, Vec<SliceEndpoint>> = BTreeMap::new();
        for (ip, ports) in &service.backends {
            let hints = service.zones.get(ip);
            groups.entry((IpFamily::of(*ip), ports)).or_default().push(SliceEndpoint {
                addresses: vec![*ip],
                ready: Some(true),
                serving: Some(true),
                terminating: Some(false),
                hostname: service.hostnames.get(ip).cloned(),
                node: None,
                zone: hints.map(|hints| hints.zone.clone()),
                for_zones: hints.map(|hints| hints.for_zones.clone()),
            });
        }
        let mut slices = Vec::new();
        for ((family, ports), endpoints) in groups {
            let id: String = ports.iter().map(|(name, it)| format!("{name}:{}/{} ", it.port, it.proto)).collect();
            let ports = ports.iter().map(|(name, it)| SlicePort {
                name: Some(name.clone()),
                proto: Some(it.proto),
                port: Some(it.port),
                app_protocol: None,
            });
            slices.extend(Self::split(&id, family, &ports.collect::<Vec<_>>(), &endpoints));
        }
        slices
    }

    /// A remote node may have the name of one of ours, so the names of nodes are left out.
    pub(super) fn of_slice(slice: &EndpointSlice) -> Vec<Self> {
        let endpoints: Vec<_> = slice.endpoints.iter().map(|it| SliceEndpoint { node: None, ..it.clone() }).collect();
        Self::split(slice.name.name(), slice.family, &slice.ports, &endpoints)
    }

    fn split(id: &str, family: IpFamily, ports: &[SlicePort], endpoints: &[SliceEndpoint]) -> Vec<Self> {
        let part = |(index, endpoints): (usize, &[SliceEndpoint])| Self {
            id: format!("{id}/{index}"),
            family,
            ports: ports.to_vec(),
            endpoints: endpoints.to_vec(),
        };
        endpoints.chunks(MAX_ENDPOINTS).enumerate().map(part).collect()
    }

    /// The object; `None` if the Service does not have the address family.
    pub(super) fn object(&self, service: &Value, cluster: &ClusterName, manager: &str) -> Option<Value> {
        let (family, metadata) = (self.family.as_str(), &service["metadata"]);
        let is_imported = metadata["annotations"][import::FAMILIES].as_str().is_none_or(|all| all.contains(family));
        if !is_imported || !items(&service["spec"]["ipFamilies"]).any(|it| it == family) {
            return None;
        }
        let mut labels = metadata["labels"].clone();
        labels[SERVICE_NAME] = metadata["name"].clone();
        labels[MANAGED_BY] = manager.into();
        labels[SOURCE_CLUSTER] = cluster.as_str().into();
        if derived_service::is_headless(service) {
            labels["service.kubernetes.io/headless"] = "".into();
        }
        let name = text(&metadata["name"]);
        let hash = k8s::short_hash(&format!("{name} {cluster} {family} {}", self.id));
        // The API server writes `null` for an empty list here.
        let list = |items: Vec<Value>| if items.is_empty() { Value::Null } else { items.into() };
        Some(json!({
            "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": family,
            "metadata": {
                "namespace": metadata["namespace"], "name": format!("{name}-{hash}"), "labels": labels,
                "ownerReferences": object::owned_by(service),
            },
            "endpoints": list(self.endpoints.iter().map(endpoint).collect()),
            "ports": list(self.ports.iter().map(port).collect()),
        }))
    }
}

/// A name that the API server would refuse is left out, so that it does not cost the slice its addresses.
fn endpoint(endpoint: &SliceEndpoint) -> Value {
    let addresses: Vec<String> = endpoint.addresses.iter().map(IpAddr::to_string).collect();
    let mut value = json!({"addresses": addresses, "conditions": {}});
    set_field(&mut value["conditions"], "ready", json!(endpoint.ready));
    set_field(&mut value["conditions"], "serving", json!(endpoint.serving));
    set_field(&mut value["conditions"], "terminating", json!(endpoint.terminating));
    set_field(&mut value, "hostname", json!(endpoint.hostname.as_deref().filter(|name| is_label(name))));
    set_field(&mut value, "nodeName", json!(endpoint.node));
    set_field(&mut value, "zone", json!(endpoint.zone));
    let zones =
        endpoint.for_zones.iter().flatten().filter(|zone| is_label(&zone.to_lowercase().replace(['.', '_'], "-")));
    let zones: Vec<Value> = zones.take(8).map(|zone| json!({"name": zone})).collect();
    set_field(&mut value, "hints", (!zones.is_empty()).then(|| json!({"forZones": zones})).into());
    value
}

fn port(port: &SlicePort) -> Value {
    let protocol = port.proto.map_or("TCP".to_owned(), |proto| proto.to_string());
    let mut value = json!({"name": port.name.as_deref().unwrap_or_default(), "protocol": protocol});
    set_field(&mut value, "port", json!(port.port));
    set_field(&mut value, "appProtocol", json!(port.app_protocol));
    value
}
