//! An EndpointSlice as clusters export it.

use std::collections::BTreeMap;
use std::net::IpAddr;

use crate::{Backend, BackendState, ClusterId, ClusterName, IpFamily, L3n4Addr, Place, Protocol, ServiceName, Source};

/// The label with the name of the Service.
pub const SERVICE_NAME: &str = "kubernetes.io/service-name";

/// Unique by cluster and name. It is exported only if its Service is global and shared.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EndpointSlice {
    pub cluster: ClusterName,
    pub cluster_id: ClusterId,
    /// The name of the slice. The name of its Service is in the labels.
    pub name: ServiceName,
    pub labels: BTreeMap<String, String>,
    pub annotations: BTreeMap<String, String>,
    /// Whether the addresses are IPv4; all have the same family.
    pub family: IpFamily,
    pub endpoints: Vec<SliceEndpoint>,
    pub ports: Vec<SlicePort>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SliceEndpoint {
    pub addresses: Vec<IpAddr>,
    pub ready: Option<bool>,
    pub serving: Option<bool>,
    pub terminating: Option<bool>,
    pub hostname: Option<String>,
    pub node: Option<String>,
    pub zone: Option<String>,
    /// Zones whose clients should use this endpoint; `None` if not specified.
    pub for_zones: Option<Vec<String>>,
}

/// A port without a number means all ports. Frontends cannot use it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SlicePort {
    pub name: Option<String>,
    pub proto: Option<Protocol>,
    pub port: Option<u16>,
    pub app_protocol: Option<String>,
}

// === impl EndpointSlice ===

impl EndpointSlice {
    /// The Service of the slice; `None` if the label is missing.
    pub fn service(&self) -> Option<ServiceName> {
        ServiceName::try_new(self.name.namespace(), self.labels.get(SERVICE_NAME)?).ok()
    }

    /// Converts the addresses to backends. Ports with the same number and protocol become one backend with all their
    /// names.
    pub fn to_backends(&self) -> Vec<Backend> {
        let mut all: BTreeMap<L3n4Addr, Backend> = BTreeMap::new();
        for endpoint in &self.endpoints {
            for (ip, port) in endpoint.addresses.iter().flat_map(|ip| self.ports.iter().map(move |port| (*ip, port))) {
                let Some(number) = port.port.filter(|number| *number != 0) else { continue };
                let addr = L3n4Addr::new(ip, number, port.proto.unwrap_or(Protocol::Tcp));
                let backend = all.entry(addr).or_insert_with(|| Backend {
                    addr,
                    port_names: Vec::new(),
                    state: endpoint.state(),
                    place: Place {
                        node: endpoint.node.clone(),
                        zone: endpoint.zone.clone(),
                        for_zones: endpoint.for_zones.clone().unwrap_or_default(),
                    }
                    .into(),
                    cluster_id: self.cluster_id,
                    source: Source::ClusterMesh,
                });
                backend.port_names.extend(port.name.clone().filter(|name| !name.is_empty()));
            }
        }
        all.into_values().collect()
    }
}

// === impl SliceEndpoint ===

impl SliceEndpoint {
    /// Whether it can serve connections.
    pub fn state(&self) -> BackendState {
        BackendState::of_conditions(self.ready, self.serving, self.terminating)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_with_two_names_is_one_backend_and_one_without_a_number_is_none() {
        let port = |name: &str, number| SlicePort { name: Some(name.to_owned()), port: number, ..SlicePort::default() };
        let slice = EndpointSlice {
            cluster: "west".parse().unwrap(),
            cluster_id: ClusterId::try_new(2).unwrap(),
            name: "shop/cart-abc".parse().unwrap(),
            labels: [(SERVICE_NAME.to_owned(), "cart".to_owned())].into(),
            annotations: BTreeMap::new(),
            family: IpFamily::Ipv4,
            endpoints: vec![SliceEndpoint { addresses: vec!["10.2.0.1".parse().unwrap()], ..SliceEndpoint::default() }],
            ports: vec![port("http", Some(80)), port("web", Some(80)), port("any", None)],
        };
        assert_eq!(slice.service().unwrap().to_string(), "shop/cart");
        let [backend] = &slice.to_backends()[..] else { panic!("{:?}", slice.to_backends()) };
        assert_eq!(backend.port_names, ["http", "web"]);
        assert_eq!((backend.state, backend.cluster_id.get()), (BackendState::Active, 2));
    }
}
