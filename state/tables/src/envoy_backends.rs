//! Table `envoy-backends`: the backends that Envoy gets, for each Service that a CiliumEnvoyConfig names.
//!
//! Written by `loadbalancer`; read by `envoy`.

use std::net::SocketAddr;

use model::{ServiceName, ServicePort};
use statedb::Row;

/// The backends of one Service.
#[derive(Debug, Clone, PartialEq)]
pub struct EnvoyBackends {
    /// The Service.
    pub service: ServiceName,
    /// Each port of TCP, with the backends for new requests, and then those that its affinity passes over: they get retries. Empty
    /// if there is no such Service.
    pub ports: Vec<(ServicePort, [Vec<SocketAddr>; 2])>,
}

impl Row for EnvoyBackends {
    type Key = ServiceName;
    const TABLE: &'static str = "envoy-backends";
    const COLUMNS: &'static [&'static str] = &["SERVICE", "BACKENDS"];

    fn key(&self) -> ServiceName {
        self.service.clone()
    }

    fn cells(&self) -> Vec<String> {
        let show = |(port, [backends, _]): &(ServicePort, [Vec<SocketAddr>; 2])| format!("{}: {backends:?}", port.port);
        vec![self.service.to_string(), self.ports.iter().map(show).collect::<Vec<_>>().join(", ")]
    }
}
