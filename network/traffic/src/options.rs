//! The options for services and masquerading, with Cilium's names.

mod balancing;
mod flows;
mod routing;

use std::net::{Ipv6Addr, SocketAddr};
use std::path::PathBuf;

use clap::ArgAction::Set;
use model::Prefix;

/// Options for services and masquerading.
#[derive(Debug, Clone, clap::Args)]
pub struct TrafficOptions {
    /// Do the work of kube-proxy: serve node ports, external IPs and addresses of load balancers, and all Services to the
    /// node's own processes
    #[arg(long, default_value = "false", num_args = 0..=1, default_missing_value = "true", action = Set, value_parser = replacement)]
    pub kube_proxy_replacement: bool,
    /// With --kube-proxy-replacement: answer /healthz at this address as kube-proxy does, for the load balancers of clouds;
    /// usually 0.0.0.0:10256
    #[arg(long, default_value = "", hide_default_value = true, value_name = "ADDRESS:PORT", value_parser = listen_address)]
    pub kube_proxy_replacement_healthz_bind_address: ListenAddress,
    /// Serve the host ports of pods beside kube-proxy; --kube-proxy-replacement includes it
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub enable_host_port: bool,
    /// With --kube-proxy-replacement: serve cluster IPs to clients outside the cluster too
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub bpf_lb_external_clusterip: bool,
    /// Apply CiliumLocalRedirectPolicies, which send connections to pods on the client's own node
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub enable_local_redirect_policy: bool,
    /// Let such policies redirect only addresses in these ranges [default: any]
    #[arg(long, value_name = "CIDR,...", value_delimiter = ',')]
    pub lrp_address_matcher_cidrs: Vec<Prefix>,
    /// Serve node ports and host ports only at the node's addresses in these ranges, and at loopback [default: at all]
    #[arg(long, value_name = "CIDR,...", value_delimiter = ',')]
    pub nodeport_addresses: Vec<Prefix>,
    /// With --kube-proxy-replacement, host ports or local redirects: the cgroup (v2) whose sockets are given backends; other processes are served per packet
    #[arg(long, default_value = "/sys/fs/cgroup", value_name = "DIRECTORY")]
    pub cgroup_root: PathBuf,
    /// With --kube-proxy-replacement: answer load balancers on the healthCheckNodePort of Services
    #[arg(long, default_value_t = true, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub enable_health_check_nodeport: bool,
    /// What happens to packets for a Service without backends: reject (TCP reset, ICMP port unreachable) or drop
    #[arg(long, default_value = "reject", value_enum)]
    pub service_no_backend_response: NoBackendResponse,
    /// What a pod gets whose own policy denies a connection: none, or icmp (ICMP port unreachable; for TCP a reset)
    #[arg(long, default_value = "none", value_enum)]
    pub policy_deny_response: DenyResponse,
    /// Drop packets of a pod that have another source than its address; without it, a pod can pose as others
    #[arg(long, default_value_t = true, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub enable_source_ip_verification: bool,
    /// Let packet marks carry identities through the host's stack; false leaves all bits to others, such as Tailscale
    #[arg(long, default_value_t = true, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub enable_identity_mark: bool,
    /// Give IPv4 packets of pods the node's address when they leave the mesh
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub enable_ipv4_masquerade: bool,
    /// Give IPv6 packets of pods the node's address when they leave the mesh
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub enable_ipv6_masquerade: bool,
    /// IPv4 range that has routes to pods, so that packets to it are not masqueraded
    #[arg(long, value_name = "CIDR")]
    pub ipv4_native_routing_cidr: Option<Prefix>,
    /// IPv6 range that has routes to pods, so that packets to it are not masqueraded
    #[arg(long, value_name = "CIDR")]
    pub ipv6_native_routing_cidr: Option<Prefix>,
    /// Do not masquerade packets to the ranges in --ip-masq-agent-config-path; without that file, to private ranges
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub enable_ip_masq_agent: bool,
    /// File in the format of Kubernetes' ip-masq-agent; changes apply within seconds
    #[arg(long, default_value = "/etc/config/ip-masq-agent", value_name = "FILE")]
    pub ip_masq_agent_config_path: PathBuf,
    /// How clients outside are served
    #[command(flatten)]
    pub balancing: balancing::BalancingOptions,
    /// How they find the addresses
    #[command(flatten)]
    pub announcements: balancing::AnnouncementOptions,
    /// How flows are tracked
    #[command(flatten)]
    pub flows: flows::FlowOptions,
    /// How other nodes are reached
    #[command(flatten)]
    pub routing: routing::RoutingOptions,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum NoBackendResponse {
    Reject,
    Drop,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum DenyResponse {
    None,
    Icmp,
}

/// Where to listen; `None` for nowhere. An alias, because clap takes `Option` for a flag that may be missing.
type ListenAddress = Option<SocketAddr>;

impl TrafficOptions {
    pub fn serves_host_ports(&self) -> bool {
        self.kube_proxy_replacement || self.enable_host_port
    }

    pub fn apply(&self, config: &mut datapath::Config) {
        config.replaces_kube_proxy = self.kube_proxy_replacement;
        config.cgroup_root.clone_from(&self.cgroup_root);
        config.serves_host_ports = self.enable_host_port;
        config.redirects_locally = self.enable_local_redirect_policy;
        config.rejects_denied = self.policy_deny_response == DenyResponse::Icmp;
        config.checks_source = self.enable_source_ip_verification;
        config.rejects_without_backend = self.service_no_backend_response == NoBackendResponse::Reject;
        config.masquerade.ipv4 = self.enable_ipv4_masquerade && config.router_ipv4.is_some();
        config.masquerade.ipv6 = self.enable_ipv6_masquerade && config.router_ipv6.is_some();
        config.marks_identity = self.enable_identity_mark;
        config.announces = self.announcements.enable_l2_announcements;
        self.balancing.apply(config);
        self.routing.apply(config);
    }
}

/// As Go reads it: without an address it means all of them.
fn listen_address(text: &str) -> Result<ListenAddress, &'static str> {
    let parsed = match text.strip_prefix(':') {
        _ if text.is_empty() => return Ok(None),
        Some(port) => port.parse().ok().map(|port| SocketAddr::from((Ipv6Addr::UNSPECIFIED, port))),
        None => text.parse().ok(),
    };
    parsed.map(Some).ok_or("it is an address with a port, such as 0.0.0.0:10256 or [::]:10256")
}

/// ConfigMaps of older Ciliums have words in place of a switch.
fn replacement(text: &str) -> Result<bool, &'static str> {
    match text.to_lowercase().as_str() {
        "true" | "t" | "1" | "strict" => Ok(true),
        "false" | "f" | "0" | "" | "disabled" | "partial" | "probe" => Ok(false),
        _ => Err("it is true or false"),
    }
}
