//! The options for the way to other nodes.

use clap::ArgAction::Set;

/// How packets reach other nodes.
#[derive(Debug, Clone, clap::Args)]
pub struct RoutingOptions {
    /// How packets reach the pods of other nodes, the same in the whole mesh: tunnel, or native (the network's routes)
    #[arg(long, default_value = "tunnel", value_enum)]
    pub routing_mode: RoutingMode,
    /// With --routing-mode=native: add a route to the pods of each node, which must be on the same link
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub auto_direct_node_routes: bool,
    /// Leave nodes on other links to the host's routes, without an alarm
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub direct_routing_skip_unreachable: bool,
    /// MTU of the network between nodes; 0 follows that of the device
    #[arg(long, default_value_t = 0, value_parser = mtu)]
    pub mtu: u32,
    /// Send pods' packets to the outside through gateway nodes, as CiliumEgressGatewayPolicies say
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub enable_egress_gateway: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum RoutingMode {
    Tunnel,
    Native,
}

impl RoutingOptions {
    pub fn is_native(&self) -> bool {
        self.routing_mode == RoutingMode::Native
    }

    pub(crate) fn has_direct_routes(&self) -> bool {
        self.is_native() && self.auto_direct_node_routes
    }

    pub(super) fn apply(&self, config: &mut datapath::Config) {
        config.native_routing = self.is_native();
        config.direct_routes = self.has_direct_routes();
        config.egress_gateway = self.enable_egress_gateway;
        if self.mtu != 0 {
            config.device_mtu = self.mtu;
        }
    }
}

fn mtu(text: &str) -> Result<u32, &'static str> {
    text.parse().ok().filter(|mtu| matches!(mtu, 0 | 1280..=65_535)).ok_or("it is 0, or from 1280 to 65535")
}
