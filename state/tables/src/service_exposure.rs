//! Table `service-exposures`: node ports and addresses of load balancers, where no Kubernetes assigns or keeps them.
//!
//! Written by `reflector` from the agent's own store; read by `loadbalancer` and the agent.

use model::{Assigned, ClusterName, ServiceName};
use statedb::{Index, Row};

/// What the operator gave to one Service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServiceExposure {
    /// Our own cluster.
    pub cluster: ClusterName,
    /// The Service.
    pub service: ServiceName,
    /// Its ports and addresses.
    pub assigned: Assigned,
}

impl Row for ServiceExposure {
    type Key = ServiceName;
    const TABLE: &'static str = "service-exposures";
    const COLUMNS: &'static [&'static str] = &["SERVICE", "NODE PORTS", "HEALTH CHECK", "LOAD BALANCER", "PROBLEM"];
    const INDEXES: &'static [Index<Self>] =
        &[Index { name: "cluster", keys: |row, add| add(row.cluster.as_str().into()) }];

    fn key(&self) -> ServiceName {
        self.service.clone()
    }

    fn cells(&self) -> Vec<String> {
        let Assigned { node_ports, health_check_port, load_balancer_ips, problem } = &self.assigned;
        let ports: Vec<_> = node_ports.iter().map(|(port, node_port)| format!("{node_port}:{port}")).collect();
        let ips: Vec<_> = load_balancer_ips.iter().map(ToString::to_string).collect();
        vec![self.service.to_string(), ports.join(" "), crate::cell(*health_check_port), ips.join(" "), problem.clone()]
    }
}
