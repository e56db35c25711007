//! The options that make packets cheaper. Where one cannot work, packets take the usual way, and the agent says so.

use clap::ArgAction::Set;
use datapath::{Config, devices};
use netlink::{BigTcp, Link};
use tables::Alarm;

/// Cilium's size.
const BIG_TCP: u32 = 3 * BigTcp::USUAL;

/// How packets are made cheaper
#[derive(Debug, Clone, clap::Args)]
pub struct FastPathOptions {
    /// Decisions on flows that each CPU keeps for each IP family, one for a direction; 0 turns the cache off
    #[arg(long, default_value_t = Config::FLOW_CACHE_MAX, value_parser = clap::value_parser!(u32).range(..=1 << 18))]
    pub bpf_flow_cache_max: u32,
    /// Write and remove the tunnel's headers in eBPF; the host's netfilter and IPsec then miss most of the tunnel's packets
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub enable_bpf_encapsulation: bool,
    /// With --kube-proxy-replacement, false leads pods' connections to the outside, and native routing between pods, past the
    /// host's stack and its netfilter
    #[arg(long, default_value_t = true, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub enable_host_legacy_routing: bool,
    /// Exempt the tunnel's port from netfilter's connection tracking; a firewall must then accept it in any state
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub tunnel_notrack: bool,
    /// Give the TCP sockets of pods their backends when they connect, so that no packet needs a translation
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub bpf_lb_sock: bool,
    /// Serve pods per packet in spite of --bpf-lb-sock, as sidecar proxies need it
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub bpf_lb_sock_hostns_only: bool,
    /// Let TCP over IPv4 pass the stack in packets of up to 192 KiB, where kernel and device can
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub enable_ipv4_big_tcp: bool,
    /// The same for IPv6
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub enable_ipv6_big_tcp: bool,
}

/// Whether something stands in an option's way, and what.
type Obstacle<'a> = (bool, &'a str);

impl FastPathOptions {
    /// Turns on what can work, and returns notices for the rest. Call it last. `device` is the one to other nodes.
    pub(crate) fn apply(&self, config: &mut Config, device: &Link) -> Vec<Alarm> {
        let mut notices = Vec::new();
        let mut works = |option: &str, is_wanted: bool, obstacles: &[Obstacle<'_>]| {
            let why = obstacles.iter().find(|(applies, _)| is_wanted && *applies).map(|(_, why)| why);
            let name = format!("missing-feature/{}", option.trim_end_matches("=false"));
            notices.extend(why.map(|why| Alarm::notice(name, format!("--{option} has no effect, because {why}"))));
            is_wanted && why.is_none()
        };
        let encryption = (config.encryption.is_some(), "encryption needs the host's stack");
        config.flow_cache_max = self.bpf_flow_cache_max;
        config.encapsulates = works(
            "enable-bpf-encapsulation",
            self.enable_bpf_encapsulation,
            &[
                (config.native_routing, "pods use native routing"),
                (config.ipv6_underlay, "the tunnel runs over IPv6"),
                encryption,
            ],
        );
        config.host_routing = works(
            "enable-host-legacy-routing=false",
            !self.enable_host_legacy_routing,
            &[(!config.replaces_kube_proxy, "kube-proxy needs netfilter: set --kube-proxy-replacement"), encryption],
        );
        config.balances_pod_sockets = self.bpf_lb_sock && !self.bpf_lb_sock_hostns_only;

        let port = (self.tunnel_notrack && config.uses_tunnel()).then_some(config.tunnel_port);
        let refusal =
            datapath::tunnel::UNTRACKED.set(port).err().map(|error| format!("it cannot {}", runtime::chain(&error)));
        let obstacles =
            [(port.is_none(), "there is no tunnel"), (refusal.is_some(), refusal.as_deref().unwrap_or_default())];
        works("tunnel-notrack", self.tunnel_notrack, &obstacles);

        if self.enable_ipv4_big_tcp || self.enable_ipv6_big_tcp {
            let tunnel = if config.native_routing { BIG_TCP } else { devices::probe_tunnel_size(config).unwrap_or(0) };
            let too_small = format!("the kernel or the driver of {} takes no packets above 64 KiB", device.name);
            let mut size = |option, is_wanted, present: u32| {
                let obstacles = [
                    (device.tso_max_size <= BigTcp::USUAL || present == 0, too_small.as_str()),
                    (tunnel <= BigTcp::USUAL, "this kernel has no BIG TCP through tunnels"),
                    (config.encapsulates, "--enable-bpf-encapsulation cannot carry such packets"),
                    (config.encryption.is_some(), "encryption takes one segment at a time"),
                ];
                if works(option, is_wanted, &obstacles) { BIG_TCP.min(device.tso_max_size).min(tunnel) } else { 0 }
            };
            config.big_tcp = BigTcp {
                ipv4: size("enable-ipv4-big-tcp", self.enable_ipv4_big_tcp, device.gso_max_size.ipv4),
                ipv6: size("enable-ipv6-big-tcp", self.enable_ipv6_big_tcp, device.gso_max_size.ipv6),
            };
        }
        notices
    }
}
