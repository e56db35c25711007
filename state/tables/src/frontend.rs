//! Table `frontends`: the load-balanced addresses, each with its chosen backends.
//!
//! Written by `loadbalancer`. Read by the API, by `clustermesh`, and by `datapath`, which assigns the service numbers.
//! These are local to a node, and after a restart they are restored from its maps.

use std::net::IpAddr;

use model::{Backend, L3n4Addr, Maglev, Prefix, ServiceName};
use statedb::{Index, Row};

/// A service address and its backends.
#[derive(Debug, Clone, PartialEq)]
pub struct Frontend {
    /// The address, port and protocol.
    pub addr: L3n4Addr,
    /// The service.
    pub service: ServiceName,
    /// The backends for new connections, sorted by address. If there are none, connections are refused. One that has a
    /// weight is repeated.
    pub backends: Vec<Backend>,
    /// Backends that keep their existing connections but get no new ones.
    pub draining: Vec<Backend>,
    /// Which of the service's addresses it is.
    pub kind: FrontendKind,
    /// Session affinity: for how many seconds after a connection its client gets the same backend.
    pub affinity_secs: Option<u32>,
    /// The clients that are served.
    pub source_ranges: SourceRanges,
    /// How clients that are not on this node are served; `None` for a cluster IP, a loopback address, and what kube-proxy
    /// serves to them.
    pub outside: Option<Outside>,
    /// If a local redirect policy has chosen the backends.
    pub redirect: Option<Box<Redirect>>,
}

/// The exception from a local redirect.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Redirect {
    /// Pods whose own connections are not redirected.
    pub skipped: Vec<IpAddr>,
    /// Where those go.
    pub original: Vec<Backend>,
}

/// A load balancer's `loadBalancerSourceRanges`.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct SourceRanges {
    /// If it is empty, all clients are served.
    pub ranges: Vec<Prefix>,
    /// No address of this node is in them, so its own processes are not served.
    pub excludes_node: bool,
    /// Pods are served whatever their addresses are.
    pub spares_pods: bool,
}

impl SourceRanges {
    /// Whether a client with this address is served.
    pub fn admit(&self, client: IpAddr) -> bool {
        self.ranges.is_empty() || self.ranges.iter().any(|range| range.contains(client))
    }
}

/// The kinds of addresses that a service has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum FrontendKind {
    /// An address that only the service has.
    #[default]
    ClusterIp,
    /// A port at an address of this node.
    NodePort,
    /// One of `spec.externalIPs`.
    ExternalIp,
    /// The address of a load balancer.
    LoadBalancer,
    /// A port of this node that leads to one of its pods.
    HostPort,
    /// The address of a local redirect policy.
    LocalRedirect,
}

/// A frontend for packets that arrive at the node's own devices.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Outside {
    /// The backends for new connections.
    pub backends: Vec<Backend>,
    /// Without it, backends are chosen at random.
    pub maglev: Option<Maglev>,
    /// Whether backends on other nodes answer the client directly.
    pub returns_directly: bool,
    /// It is only served a little longer, until routers have learnt that it is gone.
    pub is_leaving: bool,
}

impl Frontend {
    /// The backends to show: those that get new connections, and those that would if they were ready.
    pub fn listed_backends(&self) -> impl Iterator<Item = &Backend> {
        let once = self.backends.chunk_by(|one, other| one.addr == other.addr).map(|same| &same[0]);
        once.chain(self.draining.iter().filter(|backend| backend.state != model::BackendState::Active))
    }

    /// Cilium's name for its kind.
    pub fn type_name(&self) -> &'static str {
        if self.redirect.is_some() { FrontendKind::LocalRedirect } else { self.kind }.as_str()
    }

    /// Whether the node's own processes get it beside kube-proxy too, which knows nothing of it.
    pub fn is_unknown_to_kube_proxy(&self) -> bool {
        self.kind == FrontendKind::HostPort || self.redirect.is_some()
    }

    /// Whether this node has nothing for clients outside, but another one has.
    pub fn has_backends_only_elsewhere(&self) -> bool {
        self.outside.as_ref().is_some_and(|outside| outside.backends.is_empty()) && !self.backends.is_empty()
    }
}

impl FrontendKind {
    /// Cilium's name for it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::ClusterIp => "ClusterIP",
            Self::NodePort => "NodePort",
            Self::ExternalIp => "ExternalIPs",
            Self::LoadBalancer => "LoadBalancer",
            Self::HostPort => "HostPort",
            Self::LocalRedirect => "LocalRedirect",
        }
    }
}

impl Row for Frontend {
    type Key = L3n4Addr;
    const TABLE: &'static str = "frontends";
    const COLUMNS: &'static [&'static str] = &["FRONTEND", "SERVICE", "BACKENDS"];
    const INDEXES: &'static [Index<Self>] =
        &[Index { name: "service", keys: |row, add| add(row.service.to_string().as_str().into()) }];

    fn key(&self) -> L3n4Addr {
        self.addr
    }

    fn cells(&self) -> Vec<String> {
        let show = |backend: &Backend| format!("{} ({})", backend.addr, backend.state);
        let backends = self.listed_backends().map(show).collect::<Vec<_>>();
        vec![self.addr.to_string(), self.service.to_string(), backends.join(", ")]
    }
}
