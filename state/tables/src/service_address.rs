//! Table `service-addresses`: cluster IPs that the operator assigned to Services without one.
//!
//! Written by `reflector` from the agent's own store; read by `loadbalancer`.

use std::net::IpAddr;

use model::{ClusterName, ServiceName};
use statedb::{Index, Row};

/// The addresses of one Service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServiceAddresses {
    /// Our own cluster, whose operator assigned the addresses.
    pub cluster: ClusterName,
    /// The Service.
    pub service: ServiceName,
    /// One address for each IP family of the Service.
    pub ips: Vec<IpAddr>,
}

impl Row for ServiceAddresses {
    type Key = ServiceName;
    const TABLE: &'static str = "service-addresses";
    const COLUMNS: &'static [&'static str] = &["SERVICE", "ADDRESSES"];
    const INDEXES: &'static [Index<Self>] =
        &[Index { name: "cluster", keys: |row, add| add(row.cluster.as_str().into()) }];

    fn key(&self) -> ServiceName {
        self.service.clone()
    }

    fn cells(&self) -> Vec<String> {
        vec![self.service.to_string(), self.ips.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")]
    }
}
