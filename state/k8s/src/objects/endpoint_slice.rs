//! Parses EndpointSlices: the backends for this cluster, and the complete slice for others.

use std::collections::BTreeMap;
use std::sync::Arc;

use k8s_openapi::api::discovery::v1;
use model::{
    Backend, BackendState, ClusterId, ClusterName, EndpointSlice, IpFamily, L3n4Addr, Place, ServiceName,
    SliceEndpoint, SlicePort, Source,
};
use serde_json::Value;
use tables::{BackendSet, BackendSource, MeshData, MeshObject};

use super::service::{is_of_another_proxy, port_number};
use super::{Object, Verdict, metadata};
use crate::spelling::unknown;
use crate::{Document, Refused, Remark};

/// Labels of slices that were generated from pods of other clusters. The agent knows these pods already, and must not
/// export them.
const MADE_FOR_MESH: [(&str, &str); 1] =
    [("endpointslice.kubernetes.io/managed-by", "endpointslice-mesh-controller.cilium.io")];

/// Addresses times ports of a slice. The kernel has room for this many backends in all, and each takes about 200 bytes here.
const MAX_BACKENDS: usize = 65_536;

/// Parses the backends, and the complete slice.
pub(super) fn parse(document: &Document, cluster: &str, namespace: &str, name: Arc<str>) -> Result<Verdict, Refused> {
    let value = &document.value;
    // An API server has valid slices that belong to no Service. In a file the label was forgotten.
    let service = value["metadata"]["labels"][model::SERVICE_NAME].as_str().unwrap_or_default();
    if service.is_empty() && document.place().is_none() {
        return Ok(Verdict::NotOurs);
    }
    let object: v1::EndpointSlice = metadata::typed(value)?;
    let labels = object.metadata.labels.clone().unwrap_or_default();
    let is_for_mesh = MADE_FOR_MESH.iter().any(|(key, maker)| labels.get(*key).is_some_and(|value| value == maker));
    // Slices with DNS names have no addresses. Cilium ignores them, too.
    if is_for_mesh || is_of_another_proxy(&labels) || object.address_type == "FQDN" {
        return Ok(Verdict::NotOurs);
    }
    let whole = exported_slice(&object, cluster, namespace, Arc::clone(&name))?;
    let set = backends(object, namespace, name)?;
    Ok(Verdict::Taken(Box::new(Object::Slice(set, whole)), misspelt(value)))
}

fn misspelt(value: &Value) -> Vec<Remark> {
    let mut remarks = metadata::misspelt::<v1::EndpointSlice>(value);
    for (index, endpoint) in value["endpoints"].as_array().into_iter().flatten().enumerate() {
        let path = format!("endpoints[{index}]");
        remarks.extend(unknown::<v1::Endpoint>(endpoint, &path));
        remarks.extend(unknown::<v1::EndpointConditions>(&endpoint["conditions"], &format!("{path}.conditions")));
    }
    for (index, port) in value["ports"].as_array().into_iter().flatten().enumerate() {
        remarks.extend(unknown::<v1::EndpointPort>(port, &format!("ports[{index}]")));
    }
    remarks
}

fn backends(object: v1::EndpointSlice, namespace: &str, name: Arc<str>) -> Result<BackendSet, Refused> {
    let labels = object.metadata.labels.unwrap_or_default();
    let required = || Refused::at("metadata.labels[\"kubernetes.io/service-name\"]", "required, it names the Service");
    let service = labels.get(model::SERVICE_NAME).ok_or_else(required)?;
    let service = ServiceName::try_new(namespace, service)
        .map_err(|error| Refused::at("metadata.labels[\"kubernetes.io/service-name\"]", error.to_string()))?;
    let ports = object.ports.unwrap_or_default();
    let addresses: usize = object.endpoints.iter().flatten().map(|endpoint| endpoint.addresses.len()).sum();
    if addresses.saturating_mul(ports.len()) > MAX_BACKENDS {
        let rule = format!(
            "{addresses} addresses times {} ports are more than the {MAX_BACKENDS} backends that a node holds: use fewer ports",
            ports.len()
        );
        return Err(Refused::at("ports", rule));
    }
    let mut backends: BTreeMap<L3n4Addr, Backend> = BTreeMap::new();
    for (index, endpoint) in object.endpoints.unwrap_or_default().into_iter().enumerate() {
        let conditions = endpoint.conditions.unwrap_or_default();
        let state = BackendState::of_conditions(conditions.ready, conditions.serving, conditions.terminating);
        let for_zones = endpoint.hints.and_then(|hints| hints.for_zones).unwrap_or_default();
        let for_zones = for_zones.into_iter().map(|zone| zone.name).collect();
        let place = Arc::new(Place { node: endpoint.node_name, zone: endpoint.zone, for_zones });
        for address in &endpoint.addresses {
            let refused =
                || Refused::at(format!("endpoints[{index}].addresses"), format!("{address:?} is not an IP address"));
            let ip = address.parse().map_err(|_| refused())?;
            for port in &ports {
                let Some(number) = port.port.and_then(port_number) else { continue };
                let proto = port.protocol.as_deref().unwrap_or("TCP");
                let refused = || Refused::at("ports", format!("protocol {proto:?} is not TCP, UDP or SCTP"));
                let proto = proto.parse().map_err(|_| refused())?;
                let addr = L3n4Addr::new(ip, number, proto);
                let name = port.name.clone().filter(|name| !name.is_empty());
                let backend = backends.entry(addr).or_insert_with(|| Backend {
                    addr,
                    port_names: Vec::new(),
                    state,
                    place: place.clone(),
                    cluster_id: ClusterId::NONE,
                    source: Source::Kubernetes,
                });
                backend.port_names.extend(name);
            }
        }
    }
    Ok(BackendSet { service, source: BackendSource::Slice(name), backends: backends.into_values().collect() })
}

/// Converts the slice for export to other clusters.
fn exported_slice(
    object: &v1::EndpointSlice,
    cluster: &str,
    namespace: &str,
    name: Arc<str>,
) -> Result<MeshObject, Refused> {
    let object = object.clone();
    let ip = |address: &String| {
        address.parse().map_err(|_| Refused::at("endpoints", format!("{address:?} is not an IP address")))
    };
    let endpoint = |endpoint: v1::Endpoint| -> Result<SliceEndpoint, Refused> {
        let conditions = endpoint.conditions.unwrap_or_default();
        let zones = endpoint.hints.and_then(|hints| hints.for_zones);
        Ok(SliceEndpoint {
            addresses: endpoint.addresses.iter().map(ip).collect::<Result<_, _>>()?,
            ready: conditions.ready,
            serving: conditions.serving,
            terminating: conditions.terminating,
            hostname: endpoint.hostname,
            node: endpoint.node_name,
            zone: endpoint.zone,
            for_zones: zones.map(|zones| zones.into_iter().map(|zone| zone.name).collect()),
        })
    };
    let port = |port: v1::EndpointPort| SlicePort {
        name: port.name,
        proto: port.protocol.and_then(|proto| proto.parse().ok()),
        port: port.port.and_then(port_number),
        app_protocol: port.app_protocol,
    };
    let slice = EndpointSlice {
        cluster: ClusterName::try_new(cluster).map_err(|error| Refused::at("", error.to_string()))?,
        cluster_id: ClusterId::NONE,
        name: ServiceName::try_new(namespace, &name)
            .map_err(|error| Refused::at("metadata.name", error.to_string()))?,
        labels: object.metadata.labels.unwrap_or_default(),
        annotations: object.metadata.annotations.unwrap_or_default(),
        family: IpFamily::from_word(&object.address_type).unwrap_or(IpFamily::Ipv6),
        endpoints: object.endpoints.unwrap_or_default().into_iter().map(endpoint).collect::<Result<_, _>>()?,
        ports: object.ports.unwrap_or_default().into_iter().map(port).collect(),
    };
    Ok(MeshObject { kind: "EndpointSlice", namespace: namespace.into(), name, data: MeshData::Slice(Arc::new(slice)) })
}
