//! Scenarios: who sends what to whom. The same scenario is run under many policies.

use std::net::{IpAddr, SocketAddr};

use super::dns;
use super::echo::{OTHER_PORT, PORT};
use super::objects::SERVICE_PORT;
use super::probe::Probe;
use super::topology::{Party, Role, Topology};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scenario {
    PodToPod,
    ClientToClient,
    /// Between the two namespaces, in both directions.
    AcrossNamespaces,
    PodToService,
    PodToItself,
    PodToNodePort,
    PodToLoadBalancer,
    HostToService,
    PodToHost,
    /// Over TCP, to the agents.
    PodToHostPort,
    /// Towards another node a pod may have the address of its own, by masquerading.
    PodToOwnHost,
    HostToPod,
    PodToCidr,
    FromCidrToPod,
    PodToDns,
    /// To the external addresses by their names.
    PodToWorld,
    /// To external echo servers, which say where the connection comes from.
    PodToOutside,
    /// From an external echo server to the node that asks for it.
    OutsideToNodePort,
    /// Each of [`REQUESTS`].
    HttpToPod,
    HttpToService,
    HttpToNodePort,
    /// The same as [`Self::OutsideToNodePort`].
    HttpFromOutside,
    PodToIngress,
    OutsideToIngress,
}

pub(super) const REQUESTS: [&str; 4] = ["GET /public", "GET /private", "POST /public", "GET /public/../private"];

/// One probe between two parties.
#[derive(Debug, Clone)]
pub(super) struct Action<'a> {
    pub(super) scenario: Scenario,
    pub(super) from: &'a Party,
    /// Whom it reaches in the end: for a Service, the backend.
    pub(super) to: &'a Party,
    /// The port there; 0 for a ping.
    pub(super) port: u16,
    pub(super) probe: Probe,
}

impl Scenario {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::PodToPod | Self::HttpToPod => "pod-to-pod",
            Self::ClientToClient => "client-to-client",
            Self::AcrossNamespaces => "across-namespaces",
            Self::PodToService | Self::HttpToService => "pod-to-service",
            Self::PodToItself => "pod-to-itself-via-service",
            Self::PodToNodePort | Self::HttpToNodePort => "pod-to-nodeport",
            Self::PodToLoadBalancer => "pod-to-local-load-balancer",
            Self::HostToService => "host-to-service",
            Self::PodToHost | Self::PodToHostPort | Self::PodToOwnHost => "pod-to-host",
            Self::HostToPod => "host-to-pod",
            Self::PodToCidr => "pod-to-cidr",
            Self::FromCidrToPod => "from-cidr-to-pod",
            Self::PodToDns => "pod-to-dns",
            Self::PodToWorld => "pod-to-world",
            Self::PodToOutside => "pod-to-outside",
            Self::OutsideToNodePort | Self::HttpFromOutside => "outside-to-nodeport",
            Self::PodToIngress => "pod-to-ingress-service",
            Self::OutsideToIngress => "outside-to-ingress-service",
        }
    }

    /// Why it may have no actions.
    pub(super) fn needs(self) -> &'static str {
        match self {
            Self::PodToCidr | Self::PodToWorld => "it needs --external-ip and --external-other-ip",
            Self::FromCidrToPod => {
                "it needs a client outside the mesh, which only plain hosts without --external-ip have"
            }
            Self::PodToNodePort => "it needs kube-proxy, or agents with --kube-proxy-replacement",
            Self::PodToOutside => "it needs --external-echo, at addresses of a family that nodes and pods have",
            Self::PodToIngress => "it needs --enable-ingress-controller, without --ingress-hostnetwork-enabled",
            Self::OutsideToIngress => {
                "it needs --external-echo, and an Ingress controller with --kube-proxy-replacement"
            }
            Self::OutsideToNodePort | Self::HttpFromOutside => {
                "it needs --external-echo, and kube-proxy or agents with --kube-proxy-replacement"
            }
            _ => "its pods have no address of --ip-families",
        }
    }

    pub(super) fn actions(self, topology: &Topology) -> Vec<Action<'_>> {
        let mut actions = Vec::new();
        for from in topology.parties.iter().filter(|party| party.is_controlled) {
            for to in topology.parties.iter().filter(|to| self.connects(from, to)) {
                let action = |(port, probe)| Action { scenario: self, from, to, port, probe };
                actions.extend(self.probes(topology, from, to).into_iter().map(action));
            }
        }
        actions
    }

    fn connects(self, from: &Party, to: &Party) -> bool {
        let is_client = from.role.is_client();
        match self {
            Self::PodToPod | Self::PodToService | Self::PodToNodePort | Self::PodToIngress => {
                is_client && to.role.is_echo()
            }
            Self::HttpToPod | Self::HttpToService | Self::HttpToNodePort => Self::PodToPod.connects(from, to),
            Self::ClientToClient => is_client && to.role.is_client() && from != to,
            Self::AcrossNamespaces => {
                is_client && to.role == Role::Foreign || from.role == Role::Foreign && to.role.is_echo()
            }
            Self::PodToItself => from.role == Role::Echo && from == to,
            Self::PodToLoadBalancer => is_client && to.role == Role::OtherEcho,
            Self::PodToHost => is_client && to.role == Role::Node,
            // Another cluster may use another port.
            Self::PodToHostPort => Self::PodToHost.connects(from, to) && !to.is_remote,
            // kube-proxy knows no backends of other clusters.
            Self::HostToService => Self::HostToPod.connects(from, to) && !to.is_remote,
            Self::PodToOwnHost => Self::PodToHost.connects(from, to) && !to.is_remote && from.node == to.node,
            Self::PodToOutside => matches!(from.role, Role::Client | Role::Client2) && to.role.is_external(),
            Self::HostToPod | Self::OutsideToNodePort | Self::HttpFromOutside | Self::OutsideToIngress => {
                from.role == Role::Node && !from.is_remote && to.role.is_echo()
            }
            Self::PodToCidr | Self::PodToWorld => is_client && to.role.is_external(),
            Self::FromCidrToPod => from.role == Role::External && to.role == Role::Echo,
            Self::PodToDns => is_client && to.role == Role::Echo,
        }
    }

    fn probes(self, topology: &Topology, from: &Party, to: &Party) -> Vec<(u16, Probe)> {
        let has = |party: &Party, ip: &IpAddr| party.ips.iter().any(|own| own.is_ipv4() == ip.is_ipv4());
        let usable = |ips: &[IpAddr]| ips.iter().copied().filter(|ip| has(from, ip) && has(to, ip)).collect::<Vec<_>>();
        let echo = |ip, port, target| (target, Probe::Echo(SocketAddr::new(ip, port), to.name.clone()));
        let each =
            |probes: &dyn Fn(IpAddr) -> Vec<(u16, Probe)>| usable(&to.ips).into_iter().flat_map(probes).collect();
        let is_to_ingress = matches!(self, Self::PodToIngress | Self::OutsideToIngress);
        let services = if is_to_ingress { &topology.ingresses } else { &topology.services }
            .iter()
            .filter(|service| service.backend == to.role);
        let external = topology.external_port;
        let requests = |like: Self| {
            let at = like.probes(topology, from, to).into_iter().filter_map(|probe| match probe {
                (PORT, Probe::Echo(address, _)) => Some(address),
                _ => None,
            });
            at.flat_map(|at| REQUESTS.map(|request| (PORT, Probe::Http(at, request.into(), to.name.clone())))).collect()
        };
        match self {
            Self::HttpToPod => requests(Self::PodToPod),
            Self::HttpToService => requests(Self::PodToService),
            Self::HttpToNodePort => requests(Self::PodToNodePort),
            Self::PodToPod => each(&|ip| vec![echo(ip, PORT, PORT), echo(ip, OTHER_PORT, OTHER_PORT)]),
            Self::ClientToClient => each(&|ip| vec![(0, Probe::Ping(ip)), echo(ip, PORT, PORT)]),
            Self::AcrossNamespaces | Self::HostToPod | Self::FromCidrToPod => each(&|ip| vec![echo(ip, PORT, PORT)]),
            Self::PodToHost | Self::PodToOwnHost => each(&|ip| vec![(0, Probe::Ping(ip))]),
            // An agent listens at its IPv4 address, which comes first, but not at one that it learns from its Node.
            Self::PodToHostPort => {
                let at = usable(to.ips.get(..1).unwrap_or_default()).into_iter().zip(topology.health_port);
                at.map(|(ip, port)| (port, Probe::Greet((ip, port).into()))).collect()
            }
            Self::PodToLoadBalancer => {
                usable(&topology.load_balancer_ips).into_iter().map(|ip| echo(ip, SERVICE_PORT, PORT)).collect()
            }
            Self::HostToService if !topology.has_service_proxy => Vec::new(),
            Self::PodToCidr => each(&|ip| vec![(external, Probe::Connect((ip, external).into()))]),
            Self::PodToService | Self::PodToItself | Self::HostToService => {
                services.flat_map(|service| usable(&service.ips)).map(|ip| echo(ip, SERVICE_PORT, PORT)).collect()
            }
            Self::PodToNodePort => {
                let nodes: Vec<_> =
                    topology.agents().filter(|node| !node.is_remote).flat_map(|node| usable(&node.ips)).collect();
                let is_served = |ips: &[IpAddr], node: &IpAddr| ips.iter().any(|ip| ip.is_ipv4() == node.is_ipv4());
                let ports = services.filter_map(|service| Some((service.node_port?, &service.ips)));
                let at_nodes = ports.flat_map(|(port, ips)| {
                    nodes.iter().filter(move |node| is_served(ips, node)).map(move |ip| (*ip, port))
                });
                at_nodes.map(|(ip, port)| echo(ip, port, PORT)).collect()
            }
            Self::PodToOutside => {
                let gateway = topology.egress_ip().filter(|_| topology.has_external_echo);
                each(&|ip| gateway.iter().map(|via| (external, Probe::Source((ip, external).into(), *via))).collect())
            }
            Self::PodToIngress => {
                let ask = |ip| (PORT, Probe::Http((ip, SERVICE_PORT).into(), REQUESTS[0].into(), to.name.clone()));
                services.flat_map(|service| usable(&service.ips)).map(ask).collect()
            }
            Self::OutsideToNodePort | Self::HttpFromOutside | Self::OutsideToIngress => {
                let server = topology.find(Role::External).filter(|_| topology.has_external_echo);
                let Some(&server) = usable(server.map_or(&[], |server| &server.ips)).first() else { return Vec::new() };
                let served = services.filter(|service| service.ips.iter().any(|ip| ip.is_ipv4() == server.is_ipv4()));
                let (server, ports) = ((server, external).into(), served.filter_map(|service| service.node_port));
                if self == Self::OutsideToNodePort {
                    return ports.map(|port| (PORT, Probe::CallBack(server, port, to.name.clone()))).collect();
                }
                let ask = |port| {
                    REQUESTS.map(|request| (PORT, Probe::HttpBack(server, port, request.into(), to.name.clone())))
                };
                ports.flat_map(ask).collect()
            }
            Self::PodToDns => each(&|ip| {
                [dns::EXTERNAL, dns::FORBIDDEN].map(|name| (53, Probe::Resolve(ip, name.into(), None))).into()
            }),
            Self::PodToWorld => {
                // A name has one address, the first.
                let name = if to.role == Role::External { dns::EXTERNAL } else { dns::OTHER_EXTERNAL };
                let server = topology.find(Role::Echo).and_then(|echo| echo.ips.first());
                let server = server.filter(|_| to.ips.first().is_some_and(|ip| has(from, ip)));
                server
                    .map(|server| (external, Probe::Resolve(*server, name.into(), Some(external))))
                    .into_iter()
                    .collect()
            }
        }
    }
}

impl std::fmt::Display for Action<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {} -> {} ({})", self.scenario.name(), self.from.name, self.to.name, self.probe)
    }
}
