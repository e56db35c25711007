//! Parses ServiceImports.

use std::net::IpAddr;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use model::{Prefers, Service, ServiceName, ServicePort, ServiceTraits, Sharing, TargetPort};
use serde::Deserialize;
use serde_json::Value;

use super::metadata;
use crate::Refused;

#[derive(Deserialize, Default)]
#[serde(default)]
struct ServiceImport {
    metadata: ObjectMeta,
    spec: Spec,
}

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "camelCase")]
struct Spec {
    #[serde(rename = "type")]
    kind: String,
    ips: Vec<String>,
    ports: Vec<Port>,
    traffic_distribution: String,
}

#[derive(Deserialize, Default)]
#[serde(default, rename_all = "camelCase")]
struct Port {
    name: String,
    port: u16,
    protocol: Option<String>,
    app_protocol: Option<String>,
}

/// Parses the addresses and ports for clients. The user chooses the addresses.
pub(super) fn parse(value: &Value, name: ServiceName) -> Result<Service, Refused> {
    let ServiceImport { metadata, spec } = metadata::typed(value)?;
    let headless = match spec.kind.as_str() {
        "" | "ClusterSetIP" => false,
        "Headless" => true,
        other => return Err(Refused::at("spec.type", format!("{other:?} is not ClusterSetIP or Headless"))),
    };
    let ip = |(index, ip): (usize, &String)| {
        let refused = || Refused::at(format!("spec.ips[{index}]"), format!("{ip:?} is not an address"));
        ip.parse::<IpAddr>().map_err(|_| refused())
    };
    let port = |(index, port): (usize, Port)| -> Result<ServicePort, Refused> {
        let path = format!("spec.ports[{index}]");
        if port.port == 0 {
            return Err(Refused::at(format!("{path}.port"), "required, 1 to 65535"));
        }
        let proto = port.protocol.as_deref().unwrap_or("TCP");
        let refused = || Refused::at(format!("{path}.protocol"), format!("{proto:?} is not TCP, UDP or SCTP"));
        let proto = proto.parse().map_err(|_| refused())?;
        let target = TargetPort::Number(port.port);
        Ok(ServicePort { name: port.name, port: port.port, proto, target, app_protocol: port.app_protocol })
    };
    let annotations = metadata.annotations.unwrap_or_default();
    Ok(Service {
        name,
        cluster_ips: spec.ips.iter().enumerate().map(ip).collect::<Result<_, _>>()?,
        ports: spec.ports.into_iter().enumerate().map(port).collect::<Result<_, _>>()?,
        selector: Default::default(),
        labels: metadata.labels.unwrap_or_default(),
        headless,
        sharing: Sharing::from_annotations(&annotations).0,
        prefers: Prefers::new(&spec.traffic_distribution, &annotations),
        traits: ServiceTraits { traffic_distribution: spec.traffic_distribution, ..ServiceTraits::default() },
    })
}
