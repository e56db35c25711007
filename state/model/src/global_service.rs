//! A cluster's part of a global service, as stored in etcd.

use std::{collections::BTreeMap, net::IpAddr};

use crate::{Backend, BackendState, ClusterId, ClusterName, L3n4Addr, Place, PortProto, ServiceName, Source};

/// Ports by name. The name of an unnamed port is empty.
pub type PortMap = BTreeMap<String, PortProto>;

/// Unique by cluster and name. Only global and shared services are written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GlobalService {
    pub cluster: ClusterName,
    pub cluster_id: ClusterId,
    pub name: ServiceName,
    /// The cluster IPs with the ports of the Service; empty for a headless service.
    pub frontends: BTreeMap<IpAddr, PortMap>,
    /// The endpoints that are ready or serving, with their target ports.
    pub backends: BTreeMap<IpAddr, PortMap>,
    pub hostnames: BTreeMap<IpAddr, String>,
    pub zones: BTreeMap<IpAddr, ZoneHints>,
    pub labels: BTreeMap<String, String>,
    pub selector: BTreeMap<String, String>,
    pub include_external: bool,
    /// `false` means the same as an absent key.
    pub shared: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ZoneHints {
    pub zone: String,
    pub for_zones: Vec<String>,
}

// === impl GlobalService ===

impl GlobalService {
    pub fn new(cluster: ClusterName, cluster_id: ClusterId, name: ServiceName) -> Self {
        Self {
            cluster,
            cluster_id,
            name,
            frontends: BTreeMap::new(),
            backends: BTreeMap::new(),
            hostnames: BTreeMap::new(),
            zones: BTreeMap::new(),
            labels: BTreeMap::new(),
            selector: BTreeMap::new(),
            include_external: false,
            shared: false,
        }
    }

    /// The backends for other clusters. Ports with the same number and protocol become one backend with all their
    /// names.
    pub fn to_backends(&self) -> Vec<Backend> {
        let mut all: BTreeMap<L3n4Addr, Vec<String>> = BTreeMap::new();
        for (ip, ports) in &self.backends {
            for (name, port) in ports {
                let names = all.entry(L3n4Addr::new(*ip, port.port, port.proto)).or_default();
                if !name.is_empty() {
                    names.push(name.clone());
                }
            }
        }
        let backend = |(addr, port_names): (L3n4Addr, Vec<String>)| Backend {
            addr,
            port_names,
            state: BackendState::Active,
            place: self
                .zones
                .get(&addr.ip)
                .map_or_else(Place::default, |hints| Place {
                    node: None,
                    zone: Some(hints.zone.clone()),
                    for_zones: hints.for_zones.clone(),
                })
                .into(),
            cluster_id: self.cluster_id,
            source: Source::ClusterMesh,
        };
        all.into_iter().map(backend).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Protocol;

    #[test]
    fn equal_ports_with_two_names_are_one_backend() {
        let mut service =
            GlobalService::new("east".parse().unwrap(), ClusterId::try_new(2).unwrap(), "shop/cart".parse().unwrap());
        let http = PortProto::new(8080, Protocol::Tcp);
        let ip: IpAddr = "10.2.0.1".parse().unwrap();
        service.backends.insert(ip, PortMap::from([("a".into(), http), ("b".into(), http), ("".into(), http)]));
        service.zones.insert(ip, ZoneHints { zone: "z1".into(), for_zones: vec![] });
        let backends = service.to_backends();
        assert_eq!(backends.len(), 1);
        assert_eq!(backends[0].port_names, ["a", "b"]);
        assert_eq!(backends[0].place.zone.as_deref(), Some("z1"));
    }
}
