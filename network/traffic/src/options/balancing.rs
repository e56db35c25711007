//! The options for clients outside of the cluster.

use std::time::Duration;

use clap::ArgAction::Set;
use datapath::Acceleration;
use model::{Algorithm, Balancing, ForwardingMode, Maglev};

/// How backends are selected and reached.
#[derive(Debug, Clone, clap::Args)]
pub struct BalancingOptions {
    /// How backends are selected for clients outside: random, or maglev, with which all nodes select the same one
    #[arg(long, default_value = "random")]
    pub bpf_lb_algorithm: Algorithm,
    /// Let the annotation service.cilium.io/lb-algorithm of a Service override --bpf-lb-algorithm
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub bpf_lb_algorithm_annotation: bool,
    /// Entries of a Maglev table, the same on every node: a prime from 251 to 131071, at least 100 times a Service's backends
    #[arg(long, default_value_t = Maglev::default().size, value_parser = table_size)]
    pub bpf_lb_maglev_table_size: u32,
    /// Text from which Maglev tables are derived, the same on every node
    #[arg(long, default_value_t = Maglev::default().seed.to_string())]
    pub bpf_lb_maglev_hash_seed: String,
    /// How backends on other nodes answer clients outside, the same on every node: snat (through this node), dsr (directly),
    /// hybrid (dsr for TCP)
    #[arg(long, default_value = "snat")]
    pub bpf_lb_mode: ForwardingMode,
    /// How DSR names the frontend, the same on every node: opt (an IP option), or geneve (an option of the tunnel, which it
    /// then takes with native routing too)
    #[arg(long, default_value = "opt", value_parser = dispatch)]
    pub bpf_lb_dsr_dispatch: String,
    /// Let the annotation service.cilium.io/forwarding-mode of a Service override --bpf-lb-mode
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub bpf_lb_mode_annotation: bool,
    /// Forward flows to backends on other nodes by XDP: disabled, native (an alarm for a device without it), best-effort
    #[arg(long, default_value = "disabled", value_parser = acceleration)]
    pub bpf_lb_acceleration: Acceleration,
}

/// How addresses are announced.
#[derive(Debug, Clone, clap::Args)]
pub struct AnnouncementOptions {
    /// With --kube-proxy-replacement: answer ARP and neighbour solicitations as CiliumL2AnnouncementPolicies say
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub enable_l2_announcements: bool,
    /// How long after an agent's end other nodes take over the addresses that it announced; at least 2s count
    #[arg(long, default_value = "15s", value_parser = kvstore::time)]
    pub l2_announcements_lease_duration: Duration,
    /// How often a node looks for addresses that nobody announces; at least 100ms count
    #[arg(long, default_value = "2s", value_parser = kvstore::time)]
    pub l2_announcements_retry_period: Duration,
}

impl BalancingOptions {
    pub fn get(&self) -> Balancing {
        Balancing {
            algorithm: self.bpf_lb_algorithm,
            mode: self.bpf_lb_mode,
            honours_algorithm: self.bpf_lb_algorithm_annotation,
            honours_mode: self.bpf_lb_mode_annotation,
            maglev: Maglev { size: self.bpf_lb_maglev_table_size, seed: self.bpf_lb_maglev_hash_seed.as_str().into() },
        }
    }

    pub(super) fn apply(&self, config: &mut datapath::Config) {
        config.maglev_size = self.bpf_lb_maglev_table_size;
        if config.replaces_kube_proxy {
            config.direct_return = self.bpf_lb_mode != ForwardingMode::Snat || self.bpf_lb_mode_annotation;
            config.geneve_option = config.direct_return && self.bpf_lb_dsr_dispatch == "geneve";
            config.acceleration = self.bpf_lb_acceleration;
        }
    }
}

fn table_size(text: &str) -> Result<u32, String> {
    text.parse()
        .ok()
        .filter(|size| Maglev::SIZES.contains(size))
        .ok_or_else(|| format!("it is one of {:?}", Maglev::SIZES))
}

fn dispatch(text: &str) -> Result<String, &'static str> {
    // Agents have started with ipip, and have raised an alarm.
    ["opt", "geneve", "ipip", ""].contains(&text).then(|| text.to_owned()).ok_or("it is opt or geneve")
}

fn acceleration(text: &str) -> Result<Acceleration, &'static str> {
    match text {
        "disabled" | "" => Ok(Acceleration::Disabled),
        "native" => Ok(Acceleration::Native),
        "best-effort" => Ok(Acceleration::BestEffort),
        _ => Err("it is disabled, native or best-effort"),
    }
}
