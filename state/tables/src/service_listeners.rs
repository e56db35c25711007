//! Table `service-listeners`: the Services whose frontends lead to Envoy.
//!
//! Written by `envoy`; read by `loadbalancer`.

use std::collections::BTreeMap;
use std::net::IpAddr;

use model::{EnvoyConfigName, ServiceName, UdpRoute};
use statedb::Row;

/// The listeners of one Service.
#[derive(Debug, Clone, PartialEq)]
pub struct ServiceListeners {
    /// The Service.
    pub service: ServiceName,
    /// The node's ingress addresses, at which they listen.
    pub ips: Vec<IpAddr>,
    /// By the Service's port of TCP; `None` for all others.
    pub by_port: BTreeMap<Option<u16>, ServiceListener>,
    /// Its ports of UDP that lead to other Services, without Envoy.
    pub udp: Vec<UdpRoute>,
}

/// A listener of a CiliumEnvoyConfig.
#[derive(Debug, Clone, PartialEq)]
pub struct ServiceListener {
    /// The object.
    pub config: EnvoyConfigName,
    /// Its port for the pods of this node.
    pub for_pods: u16,
    /// Its port for other clients.
    pub for_others: u16,
}

impl ServiceListeners {
    /// The listener for a port of the Service.
    pub fn at(&self, port: u16) -> Option<&ServiceListener> {
        self.by_port.get(&Some(port)).or_else(|| self.by_port.get(&None))
    }
}

impl Row for ServiceListeners {
    type Key = ServiceName;
    const TABLE: &'static str = "service-listeners";
    const COLUMNS: &'static [&'static str] = &["SERVICE", "LISTENERS"];

    fn key(&self) -> ServiceName {
        self.service.clone()
    }

    fn cells(&self) -> Vec<String> {
        let show = |(port, to): (&Option<u16>, &ServiceListener)| {
            format!("{} to {} of {}", port.map_or("all".to_owned(), |port| port.to_string()), to.for_others, to.config)
        };
        vec![
            self.service.to_string(),
            self.by_port
                .iter()
                .map(show)
                .chain(self.udp.iter().map(ToString::to_string))
                .collect::<Vec<_>>()
                .join(", "),
        ]
    }
}
