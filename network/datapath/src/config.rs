//! What the agent decides before the programs are loaded.

use crate::{addr, pins};
use ipnet::IpNet;
use model::{Aggregates, Families, Prefix};
use std::{
    net::{Ipv4Addr, Ipv6Addr},
    path::PathBuf,
};

/// Bytes that the tunnel adds to a packet, over IPv4 and over IPv6.
const OVERHEAD: [u32; 2] = [50, 70];
/// The sources with which the node reaches backends if its sockets are not balanced.
pub(crate) const HOST_ALIAS4: Ipv4Addr = Ipv4Addr::new(169, 254, 42, 2);
pub(crate) const HOST_ALIAS6: Ipv6Addr = Ipv6Addr::new(0xfd42, 0xa9fe, 0x2a, 0, 0, 0, 0, 2);

/// The node's side of the datapath.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// Directory of the pins, on a bpffs (`--bpf-root`).
    pub bpf_root: PathBuf,
    /// Addresses of `causeway_host`; the families the node has.
    pub router_ipv4: Option<Ipv4Addr>,
    pub router_ipv6: Option<Ipv6Addr>,
    /// The node's pod CIDRs.
    pub pod_cidrs: Vec<Prefix>,
    /// MTU of the device under the overlay.
    pub device_mtu: u32,
    /// `--tunnel-port`.
    pub tunnel_port: u16,
    /// `--enable-tcx`: attach by tcx links if the kernel has them; otherwise always as clsact filters.
    pub enable_tcx: bool,
    /// `--policy-audit-mode`: verdicts are reported, not enforced.
    pub audit: bool,
    /// The identities of our own cluster.
    pub aggregates: Aggregates,
    /// Source that a pod sees when a service leads it back to itself.
    pub loopback_ipv4: Ipv4Addr,
    pub loopback_ipv6: Ipv6Addr,
    /// Lives of flows (`--bpf-ct-timeout-*`).
    pub timeouts: Timeouts,
    pub flows: FlowSizes,
    /// Rows of each exact ipcache map.
    pub ipcache_max: u32,
    /// `--bpf-lb-map-max`: rows of each of [`MapId::OF_SERVICES`](crate::MapId::OF_SERVICES).
    pub lb_max: u32,
    /// `--bpf-policy-map-max`: rows of each policy set that is made from now on.
    pub policy_max: u32,
    /// `--kube-proxy-replacement`: services are also served to the outside and to the node's own processes.
    pub replaces_kube_proxy: bool,
    /// `--enable-host-port`: so are the host ports of pods, beside kube-proxy.
    pub serves_host_ports: bool,
    /// Whether the node's own processes follow local redirects, also beside kube-proxy.
    pub redirects_locally: bool,
    /// `--service-no-backend-response=reject`.
    pub rejects_without_backend: bool,
    /// `--policy-deny-response=icmp`.
    pub rejects_denied: bool,
    /// `--enable-source-ip-verification`.
    pub checks_source: bool,
    /// `--enable-identity-mark`.
    pub marks_identity: bool,
    /// The families in which pods reach the outside with an address of the node.
    pub masquerade: Families,
    /// With the tunnel, they reach other nodes that way too.
    pub masquerades_to_nodes: bool,
    /// The host's routes lead to the pods of other nodes, and not the tunnel.
    pub native_routing: bool,
    /// The agent keeps such routes. If not, those of an earlier one are removed.
    pub direct_routes: bool,
    pub ipv6_underlay: bool,
    /// Other nodes may ask this one to answer their clients.
    pub direct_return: bool,
    pub maglev_size: u32,
    pub acceleration: Acceleration,
    /// XDP gives new flows their backends. Otherwise their first packets pass the stack.
    pub xdp_selects: bool,
    pub egress_gateway: bool,
    pub host_firewall: bool,
    /// Envoy has listeners at the node's ingress addresses.
    pub envoy_config: bool,
    /// Whether those listeners are kept from reaching each other through Services.
    pub refuses_envoy_loops: bool,
    /// `--enable-l2-announcements`.
    pub announces: bool,
    /// The tunnel is Geneve, not VXLAN.
    pub geneve: bool,
    /// DSR takes the tunnel, and names the frontend in an option of Geneve.
    pub geneve_option: bool,
    /// Pods are connected by netkit pairs.
    pub netkit: bool,
    /// The programs give packets their departure times, and the node's devices have queues that keep them.
    pub bandwidth_manager: bool,
    /// `--bpf-flow-cache-max`: entries for each CPU and family; 0 for no cache.
    pub flow_cache_max: u32,
    /// The programs write and remove the tunnel's headers.
    pub encapsulates: bool,
    /// Packets go between pods and the node's devices without the host's stack.
    pub host_routing: bool,
    /// The TCP sockets of pods are given backends.
    pub balances_pod_sockets: bool,
    /// The cgroup whose sockets are given backends; empty for none.
    pub cgroup_root: PathBuf,
    pub big_tcp: netlink::BigTcp,
    pub encryption: Option<Encryption>,
    /// TCP ports that nodes reach in the clear even with node encryption; 0 for none.
    pub clear_ports: [u16; 8],
}

/// How packets between nodes are encrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encryption {
    Wireguard,
    Ipsec,
}

impl Encryption {
    /// The bytes that it adds to a packet at most, as Cilium counts them.
    #[must_use]
    pub fn overhead(self) -> u32 {
        match self {
            Self::Wireguard => 95,
            Self::Ipsec => 77,
        }
    }
}

/// Whether the node's devices get the XDP program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acceleration {
    Disabled,
    /// It is an error if a driver refuses.
    Native,
    BestEffort,
}

/// Entries of the maps of flows, for each family.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FlowSizes {
    /// `--bpf-ct-global-tcp-max`.
    pub tcp: u32,
    /// `--bpf-ct-global-any-max`.
    pub any: u32,
    /// `--bpf-nat-global-max`: for TCP. The other protocols get half as many.
    pub nat: u32,
}

impl FlowSizes {
    /// The most that Cilium's options take.
    pub const MAX: u32 = 1 << 24;

    /// The sizes that Cilium gives its maps with this many bytes, but never less for TCP than earlier releases had.
    #[must_use]
    pub fn of_memory(bytes: u64) -> Self {
        let scaled = (bytes / 283 / 1024 * 1024).min(Self::MAX.into()) as u32;
        let tcp = scaled.max(262_144);
        Self { tcp, any: (scaled / 2).max(65_536), nat: tcp }
    }

    /// The same size for all of them.
    #[must_use]
    pub const fn all(entries: u32) -> Self {
        Self { tcp: entries, any: entries, nat: entries }
    }
}

/// How long a flow may stay silent, in seconds. The defaults are Cilium 1.20's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeouts {
    /// TCP once a packet without SYN was seen.
    pub tcp_secs: u64,
    /// TCP until then.
    pub syn_secs: u64,
    /// TCP after both ends closed.
    pub close_secs: u64,
    /// Everything else.
    pub any_secs: u64,
    /// How long a TCP connection keeps its backend.
    pub service_tcp_secs: u64,
    /// Likewise other flows.
    pub service_any_secs: u64,
    /// `--monitor-aggregation-interval`: how often a quiet flow is reported.
    pub report_secs: u64,
}

impl Default for Timeouts {
    fn default() -> Self {
        Self {
            tcp_secs: 8000,
            syn_secs: 60,
            close_secs: 10,
            any_secs: 60,
            service_tcp_secs: 8000,
            service_any_secs: 60,
            report_secs: 5,
        }
    }
}

impl Config {
    pub const FLOW_CACHE_MAX: u32 = (ebpf_abi::maps::CACHE_SETS * ebpf_abi::CACHE_WAYS) as u32;

    /// The defaults, with pins below `bpf_root`.
    #[must_use]
    pub fn new(bpf_root: impl Into<PathBuf>) -> Self {
        Self {
            bpf_root: bpf_root.into(),
            router_ipv4: None,
            router_ipv6: None,
            pod_cidrs: Vec::new(),
            device_mtu: 1500,
            tunnel_port: 8472,
            enable_tcx: true,
            audit: false,
            aggregates: Aggregates::default(),
            loopback_ipv4: Ipv4Addr::new(169, 254, 42, 1),
            // Not link-local, as its IPv4 sibling is: a link-local source would be answered on the link.
            loopback_ipv6: Ipv6Addr::new(0xfd42, 0xa9fe, 0x2a, 0, 0, 0, 0, 1),
            timeouts: Timeouts::default(),
            flows: FlowSizes::of_memory(0),
            ipcache_max: ebpf_abi::maps::IPCACHE_MAX as u32,
            lb_max: ebpf_abi::maps::LB_MAX as u32,
            policy_max: ebpf_abi::maps::POLICY_MAX as u32,
            replaces_kube_proxy: false,
            serves_host_ports: false,
            redirects_locally: false,
            rejects_denied: false,
            checks_source: true,
            marks_identity: true,
            rejects_without_backend: true,
            masquerade: Families { ipv4: false, ipv6: false },
            masquerades_to_nodes: true,
            native_routing: false,
            direct_routes: false,
            ipv6_underlay: false,
            direct_return: false,
            maglev_size: model::Maglev::default().size,
            acceleration: Acceleration::Disabled,
            xdp_selects: true,
            egress_gateway: false,
            host_firewall: false,
            envoy_config: false,
            refuses_envoy_loops: false,
            announces: false,
            geneve: false,
            geneve_option: false,
            netkit: false,
            bandwidth_manager: false,
            flow_cache_max: Self::FLOW_CACHE_MAX,
            encapsulates: false,
            host_routing: false,
            balances_pod_sockets: false,
            cgroup_root: PathBuf::new(),
            big_tcp: netlink::BigTcp::default(),
            encryption: None,
            clear_ports: [0; 8],
        }
    }

    /// Whether the node's own devices need programs.
    pub(crate) fn uses_uplinks(&self) -> bool {
        self.translates()
            || self.host_firewall
            || self.envoy_config
            || self.encryption.is_some()
            || self.bandwidth_manager
            || self.encapsulates
            || self.big_tcp.is_on()
    }

    pub(crate) fn translates(&self) -> bool {
        self.serves_outside() || self.masquerade.ipv4 || self.masquerade.ipv6 || self.egress_gateway
    }

    /// Whether any frontend is served to others than the node's pods.
    pub(crate) fn serves_outside(&self) -> bool {
        self.replaces_kube_proxy || self.serves_host_ports
    }

    pub(crate) fn balances_sockets(&self) -> bool {
        self.serves_outside() || self.redirects_locally || self.balances_pod_sockets
    }

    pub(crate) fn flow_cache_sets(&self) -> u32 {
        self.flow_cache_max.div_ceil(ebpf_abi::CACHE_WAYS as u32)
    }

    #[must_use]
    pub fn uses_tunnel(&self) -> bool {
        !self.native_routing || self.egress_gateway || self.geneve_option
    }

    #[must_use]
    pub fn tunnel_device(&self) -> &'static str {
        if self.geneve { pins::GENEVE_DEVICE } else { pins::VXLAN_DEVICE }
    }

    /// The UDP port that firewalls between nodes must let through for the packets of pods.
    #[must_use]
    pub fn underlay_port(&self) -> u16 {
        if self.encryption == Some(Encryption::Wireguard) { ebpf_abi::WIREGUARD_PORTS[0] } else { self.tunnel_port }
    }

    /// MTU of pods' routes.
    #[must_use]
    pub fn route_mtu(&self) -> u32 {
        let tunnel = if self.uses_tunnel() { OVERHEAD[usize::from(self.ipv6_underlay)] } else { 0 };
        self.device_mtu.saturating_sub(tunnel + self.encryption.map_or(0, Encryption::overhead))
    }

    /// Network and mask of the first IPv4 pod CIDR. Later ones are served too, a little slower.
    #[must_use]
    pub(crate) fn pod_cidr4(&self) -> Option<(Ipv4Addr, Ipv4Addr)> {
        self.pod_cidrs.iter().find_map(|cidr| match addr::net(*cidr) {
            IpNet::V4(net) => Some((net.network(), net.netmask())),
            IpNet::V6(_) => None,
        })
    }

    /// The same for IPv6.
    #[must_use]
    pub(crate) fn pod_cidr6(&self) -> Option<(Ipv6Addr, Ipv6Addr)> {
        self.pod_cidrs.iter().find_map(|cidr| match addr::net(*cidr) {
            IpNet::V6(net) => Some((net.network(), net.netmask())),
            IpNet::V4(_) => None,
        })
    }

    /// Both families are in use: strangers are told apart by family.
    #[must_use]
    pub fn dual_stack(&self) -> bool {
        self.router_ipv4.is_some() && self.router_ipv6.is_some()
    }
}
