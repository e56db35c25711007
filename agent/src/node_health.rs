//! Starts the agent's part in the nodes' health checks: it probes other nodes, and answers their probes at the node's
//! addresses and at its health endpoint.
//!
//! Crate `health` decides when a node is probed, and what an answer means.

mod departed;
mod endpoint;
mod listen;

use std::sync::Arc;

use health::Frequency;
use kvstore::Backend;
use model::{AddressKind, Node};
use prometheus::Registry;
use runtime::Tasks;

use crate::Args;
use crate::database::Tables;
use crate::examination::Prober;

/// The network namespace of the health endpoint, while there is one.
pub(crate) type EndpointNamespace = Arc<parking_lot::Mutex<std::sync::Weak<netlink::Namespace>>>;

/// How nodes probe each other; the names are Cilium's.
#[derive(Debug, Clone, clap::Args)]
pub struct NodeHealthOptions {
    /// Probe all other nodes, and answer their probes
    #[arg(long, default_value_t = true, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub enable_health_checking: bool,
    /// Answer probes through the overlay too, at an address of this node's pod range
    #[arg(long, default_value_t = true, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub enable_endpoint_health_checking: bool,
    /// TCP port on which nodes answer each other's probes, the same on every node
    #[arg(long, default_value_t = 4240, value_parser = clap::value_parser!(u16).range(1..))]
    pub cluster_health_port: u16,
    /// Pings per probe, of which one must be answered
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=15))]
    pub health_check_icmp_failure_threshold: u16,
    /// How often nodes are probed, from 0 (often) to 1 (rarely); at 0.5, each of 10 nodes every 12 s and each of 1,000 every 35 s
    #[arg(long, default_value = "0.5")]
    pub connectivity_probe_frequency_ratio: Frequency,
}

// === impl NodeHealthOptions ===

impl NodeHealthOptions {
    /// Returns whether this node has a health endpoint.
    pub(crate) fn has_endpoint(&self) -> bool {
        self.enable_health_checking && self.enable_endpoint_health_checking
    }

    /// Returns how often nodes are probed; `None` if they are not.
    pub(crate) fn frequency(&self) -> Option<Frequency> {
        self.enable_health_checking.then_some(self.connectivity_probe_frequency_ratio)
    }
}

/// Starts probing and answering, unless `--enable-health-checking` is false. Returns what probes on request.
pub(crate) fn start(
    tasks: &Tasks,
    args: &Args,
    own: &Node,
    tables: &Tables,
    store: Arc<dyn Backend>,
    datapath: &datapath::Config,
    registry: &Registry,
) -> Prober {
    let options = &args.node_health;
    let key = (own.cluster.clone(), own.name.clone());
    let (port, tunnel_port) = (options.cluster_health_port, datapath.underlay_port());
    let prober = Prober {
        own: key.clone(),
        options: health::PathOptions { port, tunnel_port, mtu: datapath.route_mtu() },
        is_underlay_ipv6: datapath.ipv6_underlay,
        pod: EndpointNamespace::default(),
    };
    if !options.enable_health_checking {
        return prober;
    }
    let inputs = health::Inputs {
        own: key.clone(),
        nodes: tables.nodes.read.clone(),
        health: tables.node_health.write.clone(),
        alarms: tables.alarms.write.clone(),
    };
    let probes = health::Options {
        port: options.cluster_health_port,
        pings: options.health_check_icmp_failure_threshold,
        frequency: options.connectivity_probe_frequency_ratio,
        tunnel_port: datapath.underlay_port(),
    };
    tasks.spawn("node-health", health::run(inputs, probes, registry.clone()));
    let departed = departed::Inputs {
        own: key.clone(),
        store,
        health: tables.node_health.read.clone(),
        nodes: tables.nodes.read.clone(),
        pods: tables.pods.read.clone(),
        ips: tables.ips.read.clone(),
        exports: tables.exports.write.clone(),
        departed: tables.departed.write.clone(),
    };
    tasks.spawn("departed", departed::run(departed));
    let addresses = own.ips(AddressKind::InternalIp).map(|ip| (ip, options.cluster_health_port).into()).collect();
    tasks.spawn("health-port", listen::run(addresses, tables.alarms.write.clone()));
    if options.has_endpoint() {
        let endpoint = endpoint::Inputs {
            own: key,
            namespace: Arc::clone(&prober.pod),
            nodes: tables.nodes.read.clone(),
            endpoints: tables.endpoints.write.clone(),
            alarms: tables.alarms.write.clone(),
            port: options.cluster_health_port,
            routers: own.ips(AddressKind::CiliumInternalIp).collect(),
            device_mtu: datapath.device_mtu,
            route_mtu: datapath.route_mtu(),
        };
        tasks.spawn("health-endpoint", endpoint::run(endpoint));
    }
    prober
}
