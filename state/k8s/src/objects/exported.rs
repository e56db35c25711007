//! Parses objects that are exported to other clusters: Cilium's endpoints and identities, and ServiceExports.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use model::{IpEntry, IpNames, Label, Labels, NamedPort, NumericIdentity, Prefix, keys};
use serde::Deserialize;
use serde_json::Value;
use tables::{MeshData, MeshObject, ServiceExportSpec};

use super::metadata;
use crate::Refused;

#[derive(Deserialize)]
struct Identity {
    #[serde(rename = "security-labels", default)]
    security_labels: BTreeMap<String, String>,
}

#[derive(Deserialize)]
struct Endpoint {
    #[serde(default)]
    status: Status,
}

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "kebab-case")]
struct Status {
    identity: IdentityOf,
    networking: Networking,
    encryption: Encryption,
    service_account: String,
    named_ports: Vec<Port>,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct IdentityOf {
    id: u32,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct Networking {
    addressing: Vec<Pair>,
    node: String,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct Pair {
    ipv4: String,
    ipv6: String,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct Encryption {
    key: u8,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct EndpointSlice {
    namespace: String,
    endpoints: Vec<CoreEndpoint>,
}

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "kebab-case")]
struct CoreEndpoint {
    name: String,
    id: u32,
    networking: Networking,
    encryption: Encryption,
    service_account: String,
    named_ports: Vec<Port>,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct Port {
    name: String,
    port: u16,
    protocol: String,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct ServiceExport {
    metadata: ObjectMeta,
    spec: ExportSpec,
}

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "camelCase")]
struct ExportSpec {
    exported_labels: BTreeMap<String, String>,
    exported_annotations: BTreeMap<String, String>,
}

/// The creation time of an export without one, which only the API server sets. If several clusters export a Service,
/// the oldest export wins, so this one must be the youngest. (It is in the year 9999.)
const UNDATED: i64 = 253_370_764_800;

/// Parses a CiliumIdentity. Its name is the number. For other clusters it belongs to the namespace of its pods.
pub(super) fn identity(value: &Value, name: Arc<str>) -> Result<MeshObject, Refused> {
    let object: Identity = metadata::typed(value)?;
    let number: NumericIdentity =
        name.parse().map_err(|_| Refused::at("metadata.name", format!("{name:?} is not the number of an identity")))?;
    let label = |(key, value): (&String, &String)| -> Result<Label, Refused> {
        let (source, key) = key.split_once(':').unwrap_or(("", key));
        Label::try_new(source, key, value).map_err(|error| Refused::at("security-labels", error.to_string()))
    };
    let labels = object.security_labels.iter().map(label).collect::<Result<Labels, _>>()?;
    if labels.is_empty() {
        return Err(Refused::at("security-labels", "required"));
    }
    let namespace = labels.value(None, keys::POD_NAMESPACE).unwrap_or_default().into();
    Ok(MeshObject { kind: "CiliumIdentity", namespace, name, data: MeshData::Identity(number, labels) })
}

/// Parses a CiliumEndpoint.
pub(super) fn endpoint(value: &Value, namespace: Arc<str>, name: Arc<str>) -> Result<MeshObject, Refused> {
    let Status { identity, networking, encryption, service_account, named_ports } =
        metadata::typed::<Endpoint>(value)?.status;
    let endpoint =
        CoreEndpoint { name: name.to_string(), id: identity.id, networking, encryption, service_account, named_ports };
    let data = MeshData::Ips(ips(&endpoint, &namespace, "status")?);
    Ok(MeshObject { kind: "CiliumEndpoint", namespace, name, data })
}

/// Parses a CiliumEndpointSlice, which has several endpoints of a namespace.
pub(super) fn endpoint_slice(value: &Value, name: Arc<str>) -> Result<MeshObject, Refused> {
    let object: EndpointSlice = metadata::typed(value)?;
    let mut all = Vec::new();
    for (index, endpoint) in object.endpoints.iter().enumerate() {
        all.extend(ips(endpoint, &object.namespace, &format!("endpoints[{index}]"))?);
    }
    let namespace = object.namespace.into();
    Ok(MeshObject { kind: "CiliumEndpointSlice", namespace, name, data: MeshData::Ips(all) })
}

/// Parses a ServiceExport of the MCS API.
pub(super) fn service_export(value: &Value, namespace: Arc<str>, name: Arc<str>) -> Result<MeshObject, Refused> {
    let ServiceExport { metadata, spec } = metadata::typed(value)?;
    let wish = ServiceExportSpec {
        created_secs: metadata.creation_timestamp.map_or(UNDATED, |created| created.0.as_second()),
        labels: spec.exported_labels,
        annotations: spec.exported_annotations,
    };
    Ok(MeshObject { kind: "ServiceExport", namespace, name, data: MeshData::ServiceExport(wish) })
}

fn ips(endpoint: &CoreEndpoint, namespace: &str, path: &str) -> Result<Vec<IpEntry>, Refused> {
    let CoreEndpoint { name, id, networking, encryption, service_account, named_ports } = endpoint;
    let names = IpNames { metadata: "", namespace, pod_name: name, service_account };
    let port = |port: &Port| -> Result<NamedPort, Refused> {
        let refused = || Refused::at(format!("{path}.named-ports"), format!("{:?} is not a protocol", port.protocol));
        let proto = port.protocol.parse().map_err(|_| refused())?;
        Ok(NamedPort { name: port.name.as_str().into(), port: port.port, proto })
    };
    let named_ports: Vec<NamedPort> = named_ports.iter().map(port).collect::<Result<_, _>>()?;
    let ip = |text: &str, field: &str| -> Result<Option<IpAddr>, Refused> {
        let refused = || Refused::at(format!("{path}.networking.{field}"), format!("{text:?} is not an address"));
        if text.is_empty() { Ok(None) } else { text.parse().map(Some).map_err(|_| refused()) }
    };
    let host_ip = ip(&networking.node, "node")?;
    let mut entries = Vec::new();
    for pair in &networking.addressing {
        for text in [&pair.ipv4, &pair.ipv6] {
            let Some(ip) = ip(text, "addressing")? else { continue };
            entries.push(IpEntry {
                prefix: Prefix::host(ip),
                host_ip,
                identity: NumericIdentity::new(*id),
                key: encryption.key,
                texts: names.into(),
                named_ports: named_ports.clone().into(),
            });
        }
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use statedb::Row;

    use super::*;

    #[test]
    fn endpoints_of_either_form_have_their_addresses() {
        let networking = json!({"addressing": [{"ipv4": "10.0.0.1", "ipv6": "fd00::1"}], "node": "192.0.2.1"});
        let endpoint =
            json!({"status": {"identity": {"id": 131073}, "networking": networking, "service-account": "a"}});
        let slice = json!({"namespace": "shop", "endpoints": [
            {"name": "cart", "id": 131073, "networking": networking, "encryption": {}, "service-account": "a"}
        ]});
        let one = super::endpoint(&endpoint, "shop".into(), "cart".into()).unwrap();
        let other = endpoint_slice(&slice, "ces".into()).unwrap();
        assert_eq!(one.data, other.data);
        let MeshData::Ips(ips) = one.data else { panic!("{one:?}") };
        assert_eq!(ips.len(), 2);
        assert_eq!(ips[1].host_ip, Some("192.0.2.1".parse().unwrap()));
        let bad = json!({"status": {"networking": {"addressing": [{"ipv4": "10.0.0"}]}}});
        let error = super::endpoint(&bad, "shop".into(), "cart".into()).unwrap_err().to_string();
        assert_eq!(error, "status.networking.addressing: \"10.0.0\" is not an address");
    }

    #[test]
    fn an_identity_lies_where_its_pods_are() {
        let labels = json!({"security-labels": {"k8s:io.kubernetes.pod.namespace": "shop", "k8s:app": "cart"}});
        let object = identity(&labels, "131073".into()).unwrap();
        assert_eq!((&*object.namespace, &object.cells()[3][..6]), ("shop", "131073"));
        assert!(identity(&json!({}), "131073".into()).unwrap_err().to_string().contains("security-labels"));
        assert!(identity(&labels, "cart".into()).unwrap_err().to_string().contains("not the number"));
    }
}
