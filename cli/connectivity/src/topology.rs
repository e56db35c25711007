//! Who takes part in the tests.

use std::net::IpAddr;

/// What was deployed, and how the first cluster's agents are set up.
#[derive(Debug, Default)]
pub(super) struct Topology {
    pub(super) parties: Vec<Party>,
    pub(super) services: Vec<Service>,
    /// Those of the Ingress that leads to `echo-same-node`, and of the one to `echo-other-node`.
    pub(super) ingresses: Vec<Service>,
    /// Addresses of a load balancer with the traffic policy `Local`, whose backend is `echo-other-node`.
    pub(super) load_balancer_ips: Vec<IpAddr>,
    /// Whether kube-proxy or the agents serve the nodes' own processes, and node ports.
    pub(super) has_service_proxy: bool,
    /// The port at which agents answer health checks, if they do.
    pub(super) health_port: Option<u16>,
    /// The TCP port of the parties outside the mesh.
    pub(super) external_port: u16,
    /// Whether they run `causeway connectivity serve-outside`.
    pub(super) has_external_echo: bool,
    /// The label `kubernetes.io/hostname` of the node of `client3`, if it can be an egress gateway.
    pub(super) gateway_hostname: Option<String>,
    pub(super) has_network_policies: bool,
    pub(super) has_host_firewall: bool,
    pub(super) has_envoy: bool,
    pub(super) has_authentication: bool,
    /// That of the client's node.
    pub(super) encryption: api::EncryptionStatus,
    /// What is not tested with these parties, and how to change that.
    pub(super) remarks: Vec<String>,
}

/// A pod, a node, or an address outside the mesh.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Party {
    pub(super) name: String,
    pub(super) role: Role,
    pub(super) ips: Vec<IpAddr>,
    /// Its cluster and node; empty outside the mesh.
    pub(super) cluster: String,
    pub(super) node: String,
    /// Whether it is in the cluster of `--multi-cluster`.
    pub(super) is_remote: bool,
    /// Whether the test can send from it and set its policies. On plain hosts that ends at this host.
    pub(super) is_controlled: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Client,
    /// On the same node, with the label `other=client`.
    Client2,
    /// On another node.
    Client3,
    /// A client in the second namespace.
    Foreign,
    Echo,
    OtherEcho,
    Node,
    /// The address of `--external-ip`.
    External,
    /// The address of `--external-other-ip`.
    OtherExternal,
}

#[derive(Debug)]
pub(super) struct Service {
    pub(super) name: &'static str,
    /// Its only backend.
    pub(super) backend: Role,
    pub(super) ips: Vec<IpAddr>,
    pub(super) node_port: Option<u16>,
}

/// The port at which agents with these options answer health checks.
pub(super) fn health_port<'a>(option: impl Fn(&str) -> &'a str) -> Option<u16> {
    option("cluster-health-port").parse().ok().filter(|_| option("enable-health-checking") != "false")
}

/// Whether agents with these options serve Ingresses at their Services.
pub(super) fn serves_ingress<'a>(option: impl Fn(&str) -> &'a str) -> bool {
    option("enable-ingress-controller") == "true" && option("ingress-hostnetwork-enabled") != "true"
}

// === impl Topology ===

impl Topology {
    pub(super) fn with(&self, is_wanted: impl Fn(Role) -> bool) -> impl Iterator<Item = &Party> {
        self.parties.iter().filter(move |party| is_wanted(party.role))
    }

    pub(super) fn find(&self, role: Role) -> Option<&Party> {
        self.parties.iter().find(|party| party.role == role)
    }

    /// The nodes whose agents can be asked.
    pub(super) fn agents(&self) -> impl Iterator<Item = &Party> {
        self.with(|role| role == Role::Node).filter(|node| node.is_controlled)
    }

    /// The address of the node of `client3`, in the family of the external addresses.
    pub(super) fn egress_ip(&self) -> Option<IpAddr> {
        let (pod, external) = (self.find(Role::Client3)?, self.find(Role::External)?.ips.first()?);
        let node = self.agents().find(|node| !node.is_remote && node.node == pod.node)?;
        node.ips.iter().copied().find(|ip| ip.is_ipv4() == external.is_ipv4())
    }

    /// Adds the node of each pod, with the addresses that an agent knows.
    pub(super) fn add_nodes(&mut self, known: &[api::Node]) {
        for pod in self.parties.clone().into_iter().filter(|party| !party.role.is_external()) {
            let name = format!("{}/{}", pod.cluster, pod.node);
            let addresses = known.iter().filter(|node| node.name == name).map(|node| &node.primary_address);
            let ips = addresses
                .flat_map(|both| both.ipv4.iter().chain(&both.ipv6))
                .filter_map(|one| one.ip.parse().ok())
                .collect();
            if self.parties.iter().all(|party| party.name != name) {
                self.parties.push(Party { name, role: Role::Node, ips, ..pod });
            }
        }
    }
}

// === impl Party ===

impl Party {
    pub(super) fn external(role: Role, ips: Vec<IpAddr>, is_controlled: bool) -> Self {
        Self {
            name: role.name().to_owned(),
            role,
            ips,
            cluster: String::new(),
            node: String::new(),
            is_remote: false,
            is_controlled,
        }
    }

    pub(super) fn pod(role: Role, cluster: &str, node: &str, ips: Vec<IpAddr>) -> Self {
        Self { cluster: cluster.to_owned(), node: node.to_owned(), ..Self::external(role, ips, true) }
    }
}

// === impl Role ===

impl Role {
    /// The name of its pod, and of that pod's service account.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Client => "client",
            Self::Client2 => "client2",
            Self::Client3 => "client3",
            Self::Foreign => "client-ccnp",
            Self::Echo => "echo-same-node",
            Self::OtherEcho => "echo-other-node",
            Self::Node => "node",
            Self::External => "external",
            Self::OtherExternal => "external-other",
        }
    }

    pub(super) fn is_client(self) -> bool {
        matches!(self, Self::Client | Self::Client2 | Self::Client3)
    }

    pub(super) fn is_echo(self) -> bool {
        matches!(self, Self::Echo | Self::OtherEcho)
    }

    pub(super) fn is_external(self) -> bool {
        matches!(self, Self::External | Self::OtherExternal)
    }
}
