//! The agent's options; names are Cilium's where it has one.

mod parsers;
mod pod_range;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use model::{Defaults, FixedIdentities, LabelFilter, Prefix};

pub use parsers::pins;
use parsers::{monitor_aggregation, tunnel_port, underlay};
pub(crate) use pod_range::pod_range;

/// Run the agent of this node
#[derive(Debug, Clone, clap::Args)]
#[command(args_override_self = true)]
pub struct Args {
    /// YAML file with options as keys; may be given several times, later files win. Flags, environment and --config-dir
    /// have precedence
    #[arg(long, value_name = "FILE")]
    pub config: Vec<PathBuf>,
    /// Directory with one file per option, such as a mounted ConfigMap
    #[arg(long)]
    pub config_dir: Option<PathBuf>,
    /// Which cluster it is of
    #[command(flatten)]
    pub own: clustermesh::Own,
    /// Release whose defaults apply; `causeway defaults` lists what newer ones change. The agent remembers it [default: those
    /// that the node has had so far; on a new one, the newest]
    #[arg(long, value_name = "RELEASE")]
    pub defaults_of: Option<Defaults>,
    /// Name of this node [default: $K8S_NODE_NAME, else the host name]
    #[arg(long, env = "K8S_NODE_NAME")]
    pub node_name: Option<String>,
    /// Key-value store: etcd
    #[arg(long, default_value = "etcd")]
    pub kvstore: String,
    /// How to reach the store: etcd.address=URL or etcd.config=FILE, and optionally etcd.qps=N, etcd.maxInflight=N
    #[arg(long, default_value = "", value_name = "KEY=VALUE,...")]
    pub kvstore_opt: String,
    /// How long this agent's keys stay in the store after it stops renewing them
    #[arg(long, default_value = "15m", value_parser = kvstore::lease_ttl)]
    pub kvstore_lease_ttl: Duration,
    /// Directory with one etcd client file per remote cluster; the file's name is the cluster's name
    #[arg(long)]
    pub clustermesh_config: Option<PathBuf>,
    /// How backends of remote clusters are read: prefer-legacy (from exported services), prefer-endpointslice,
    /// only-endpointslice
    #[arg(long, default_value = "prefer-legacy")]
    pub clustermesh_service_v2: clustermesh::ServiceMode,
    /// After a start, how long policy entries for identities of remote clusters are kept while those clusters are still being
    /// read
    #[arg(long, default_value = "1m", value_parser = kvstore::time)]
    pub clustermesh_sync_timeout: Duration,
    /// What happens to a lost cluster's backends
    #[command(flatten)]
    pub withdrawal: clustermesh::Withdrawal,
    /// How far remote clusters are believed when they say whose an address is: pinned (the ranges in CLUSTER.cidrs beside
    /// their client files), declared (what their nodes declare, and no other cluster has), compatible (all, as Cilium does)
    #[arg(long, default_value = "declared")]
    pub clustermesh_trust: clustermesh::Trust,
    /// What else is demanded of remote clusters
    #[command(flatten)]
    pub guards: clustermesh::Guards,
    /// Honour spec.trafficDistribution and the annotation topology-mode of Services: prefer backends on the client's node or
    /// in its zone
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub enable_service_topology: bool,
    /// Services and masquerading
    #[command(flatten)]
    pub traffic: traffic::TrafficOptions,
    /// BGP
    #[command(flatten)]
    pub bgp: bgp::Options,
    /// Bandwidth
    #[command(flatten)]
    pub bandwidth: crate::optional_features::BandwidthOptions,
    /// How packets are made cheaper
    #[command(flatten)]
    pub fast_paths: crate::fast_paths::FastPathOptions,
    /// Encryption
    #[command(flatten)]
    pub encryption: encryption::Options,
    #[command(flatten)]
    pub authentication: authentication::Options,
    /// Directory of Kubernetes objects in YAML or JSON; changes apply at once
    #[arg(long)]
    pub k8s_manifests: Option<PathBuf>,
    /// Where to read Kubernetes objects instead
    #[command(flatten)]
    pub api_server: k8s::ApiServerOptions,
    /// Secrets and ConfigMaps that are kept as files
    #[command(flatten)]
    pub k8s_files: k8s::ObjectFiles,
    /// What to write there
    #[command(flatten)]
    pub kubernetes: crate::kubernetes::KubernetesOptions,
    /// Where the ranges of this node's pods come from: with cluster-pool and multi-pool the operator hands them out, with
    /// the latter more of them as pods need them and of pools that pods name; kubernetes takes the podCIDRs of the Node
    /// object; static has them from options [default: static with --ipv4-range or --ipv6-range, else cluster-pool]
    #[arg(long, value_enum)]
    pub ipam: Option<ipam::Mode>,
    /// With --ipam=multi-pool: free addresses to keep ready in each pool, as POOL=NUMBER,...; 0 for pools not named
    #[arg(long, default_value = "default=8", value_name = "POOL=NUMBER,...")]
    pub ipam_multi_pool_pre_allocation: crate::pod_ranges::PreAllocation,
    /// IPv4 range of this node's pods
    #[arg(long, value_parser = pod_range)]
    pub ipv4_range: Option<Prefix>,
    /// IPv6 range of this node's pods
    #[arg(long, value_parser = pod_range)]
    pub ipv6_range: Option<Prefix>,
    /// IPv4 range of the cluster's Services, which must not overlap pod ranges; auto: unknown, not checked
    #[arg(long, default_value = "auto")]
    pub ipv4_service_range: String,
    /// IPv6 range of the cluster's Services; auto: unknown, not checked
    #[arg(long, default_value = "auto")]
    pub ipv6_service_range: String,
    /// This node's IPv4 address on the underlay [default: that of --devices, else of the default route's device]
    #[arg(long)]
    pub ipv4_node: Option<Ipv4Addr>,
    /// This node's IPv6 address on the underlay [default: without --ipv4-node, the device's global one]
    #[arg(long)]
    pub ipv6_node: Option<Ipv6Addr>,
    /// Addresses that Kubernetes knows for this node, in any order. That of the tunnel's IP version is the default of --ipv4-node
    /// or --ipv6-node
    #[arg(long, value_name = "IP,...", value_delimiter = ',')]
    pub node_ips: Vec<IpAddr>,
    /// Network devices with masquerading, node ports and the host firewall; eth+ is a pattern, and !eth1 excludes. The MTU follows
    /// the one with the node's address, else the default route's, else the first [default: all that face a network]
    #[arg(long, value_name = "DEVICE,...")]
    pub devices: Option<String>,
    /// IP version of the tunnel's outer packets, the same in the whole mesh: ipv4, ipv6, or auto (IPv4 unless the node has only IPv6)
    #[arg(long, default_value = "ipv4", value_parser = underlay)]
    pub underlay_protocol: String,
    /// Protocol of the tunnel, the same in the whole mesh
    #[arg(long, default_value = "vxlan", value_parser = ["vxlan", "geneve"])]
    pub tunnel_protocol: String,
    /// UDP port of the tunnel, the same on every node; 0 is 8472 for VXLAN and 6081 for Geneve
    #[arg(long, default_value_t = 0, value_parser = tunnel_port)]
    pub(crate) tunnel_port: u16,
    /// How new pods are connected. netkit and netkit-l2 are the same, and veth where the kernel has no netkit; auto is veth
    #[arg(long, default_value = "veth", value_parser = ["veth", "netkit", "netkit-l2", "auto"])]
    pub datapath_mode: String,
    /// Attach eBPF programs by tcx links if the kernel has them (Linux 6.6); false: always as clsact filters
    #[arg(long, default_value_t = true, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub enable_tcx: bool,
    /// When policy is enforced: default, always, never
    #[arg(long, default_value = "default")]
    pub enable_policy: policy::EnablePolicy,
    /// Protect the node itself by CiliumClusterwideNetworkPolicies with a nodeSelector
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub enable_host_firewall: bool,
    /// Let packets pass that policy denies; `causeway monitor` shows the verdicts
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub policy_audit_mode: bool,
    /// Most policy entries that one identity may have in the kernel
    #[arg(long, default_value_t = 16_384, value_parser = clap::value_parser!(u32).range(256..=65_536))]
    pub bpf_policy_map_max: u32,
    /// Entries of each map for Services and their backends; less than the default counts as the default
    #[arg(long, default_value_t = 65_536, value_parser = clap::value_parser!(u32).range(..=1 << 24))]
    pub bpf_lb_map_max: u32,
    /// Selectors of peers that name no cluster match pods of this cluster only
    #[arg(long, default_value_t = true, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub policy_default_local_cluster: bool,
    /// Which policies are in force
    #[command(flatten)]
    pub policy: k8s::PolicyOptions,
    /// Whether this node always reaches its own pods: always, policy (as policies say), auto (the same as always)
    #[arg(long, default_value = "auto", value_parser = ["auto", "always", "policy"])]
    pub allow_localhost: String,
    /// The DNS proxy
    #[command(flatten)]
    pub dns: crate::dns_proxy::DnsOptions,
    /// Envoy
    #[command(flatten)]
    pub envoy: envoy::Options,
    /// Ingress and CiliumEnvoyConfig
    #[command(flatten)]
    pub gateway: gateway::Options,
    /// The name server for pods
    #[command(flatten)]
    pub service_dns: crate::service_dns::ServiceDnsOptions,
    /// How much to reduce trace events of forwarded packets: none, low, medium, maximum
    #[arg(long, default_value = "medium", ignore_case = true, value_parser = monitor_aggregation())]
    pub monitor_aggregation: datapath::events::MonitorLevel,
    /// Hubble
    #[command(flatten)]
    pub hubble: hubble_recorder::Options,
    /// Start even if another machine is registered with this node's name or address, and replace it
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub take_over: bool,
    /// Start even if --state-dir and --lib-dir are of another cluster name or id: pods stay, and get new identities
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub allow_cluster_change: bool,
    /// Mount /proc/sys/net writable if it is not, as in a container that is not privileged
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub remount_sysctls: bool,
    /// Labels that make up a pod's identity, in addition to Cilium's defaults: [source:][!]expression, separated by blanks
    #[arg(long, default_value = "", value_name = "RULE,...")]
    pub labels: LabelFilter,
    /// Fixed identities for pods with the label io.cilium.fixed-identity=NAME, as NUMBER=NAME,...; numbers from 128 to 255
    #[arg(long, default_value = "", value_name = "NUMBER=NAME,...")]
    pub fixed_identity_mapping: FixedIdentities,
    /// Failed checks of the store in a row that are tolerated; with one more the agent reports the store as failed
    #[arg(long, default_value_t = 2)]
    pub kvstore_max_consecutive_quorum_errors: u32,
    /// File for the network configuration of container runtimes, such as /etc/cni/net.d/05-causeway.conflist. It is written once
    /// the agent can connect pods, because a node with such a file gets pods
    #[arg(long, value_name = "FILE")]
    pub write_cni_conf_when_ready: Option<PathBuf>,
    /// Network configuration to write there instead of the agent's own, for example with further plugins
    #[arg(long, value_name = "FILE")]
    pub read_cni_conf: Option<PathBuf>,
    /// Rename all other network configurations in that directory to NAME.causeway_bak, and remove plugins that others add to ours
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub cni_exclusive: bool,
    /// Socket of the local API
    #[arg(long, default_value = api::paths::SOCKET)]
    pub socket_path: PathBuf,
    /// Directory for state that need not survive a reboot
    #[arg(long, default_value = "/var/run/causeway/state")]
    pub state_dir: PathBuf,
    /// Directory for state that must survive a reboot
    #[arg(long, default_value = "/var/lib/causeway")]
    pub lib_dir: PathBuf,
    /// Directory in a BPF file system where maps, links and programs are pinned
    #[arg(long, default_value = "/sys/fs/bpf/causeway", value_parser = pins)]
    pub bpf_root: PathBuf,
    /// Address of /healthz and /readyz
    #[arg(long, default_value = "127.0.0.1:9879", value_parser = runtime::listen_address)]
    pub agent_health_addr: SocketAddr,
    /// Address of /metrics, such as :9962; not served unless set
    #[arg(long, value_parser = runtime::listen_address)]
    pub prometheus_serve_addr: Option<SocketAddr>,
    /// How it probes other nodes
    #[command(flatten)]
    pub node_health: crate::node_health::NodeHealthOptions,
    /// How the agent logs
    #[command(flatten)]
    pub log: runtime::LogOptions,
    /// All of these by name, for who asks the agent
    #[arg(skip)]
    pub shown: BTreeMap<String, String>,
    /// Where each of those that are set comes from
    #[arg(skip)]
    pub origins: BTreeMap<String, String>,
    /// The options of Cilium that were given and have no effect
    #[arg(skip)]
    pub ignored: Vec<String>,
}

// === impl Args ===

impl Args {
    /// Parses a command line.
    #[cfg(test)]
    pub(crate) fn of_words(words: &[&str]) -> Self {
        let command = <Self as clap::Args>::augment_args(clap::Command::new("agent"));
        let matches = command.try_get_matches_from(["agent"].iter().chain(words)).unwrap();
        clap::FromArgMatches::from_arg_matches(&matches).unwrap()
    }

    /// The node's name.
    ///
    /// # Errors
    ///
    /// When there is none, or it is no name.
    pub fn node(&self) -> anyhow::Result<model::NodeName> {
        let name = match &self.node_name {
            Some(name) => name.clone(),
            None => std::fs::read_to_string("/proc/sys/kernel/hostname")?.trim().to_owned(),
        };
        Ok(model::NodeName::try_new(&name)?)
    }

    /// The options by name, with what was found out where nothing was given, and without passwords.
    ///
    /// # Errors
    ///
    /// As [`Self::node`].
    pub(crate) fn by_name(&self) -> anyhow::Result<BTreeMap<String, String>> {
        let mut all = self.shown.clone();
        let text = |value: &dyn ToString| Some(value.to_string());
        let found = [
            ("node-name", text(&self.node()?)),
            ("defaults-of", text(&self.defaults())),
            ("ipam", self.ipam.map(|mode| mode.to_string())),
            ("tunnel-port", text(&self.tunnel_port())),
            ("devices", self.devices.clone()),
            ("ipv4-node", self.ipv4_node.as_ref().and_then(|ip| text(ip))),
            ("ipv6-node", self.ipv6_node.as_ref().and_then(|ip| text(ip))),
            ("ipv4-range", self.ipv4_range.as_ref().and_then(|range| text(range))),
            ("ipv6-range", self.ipv6_range.as_ref().and_then(|range| text(range))),
        ];
        all.extend(found.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))));
        all.values_mut().for_each(|value| *value = runtime::without_passwords(value));
        Ok(all)
    }

    /// The defaults that apply, once the start has looked for the remembered ones.
    pub(crate) fn defaults(&self) -> Defaults {
        self.defaults_of.unwrap_or_default()
    }

    /// The tunnel's UDP port.
    pub fn tunnel_port(&self) -> u16 {
        match (self.tunnel_port, self.tunnel_protocol.as_str()) {
            (0, "geneve") => 6081,
            (0, _) => 8472,
            (port, _) => port,
        }
    }

    pub(crate) fn has_ipv6_underlay(&self) -> bool {
        self.underlay_protocol == "ipv6"
    }

    /// The address at which other nodes reach this one. It also names the node in slave keys.
    pub fn node_ip(&self) -> anyhow::Result<IpAddr> {
        let ip = if self.has_ipv6_underlay() { self.ipv6_node.map(IpAddr::V6) } else { self.ipv4_node.map(IpAddr::V4) };
        ip.ok_or_else(|| anyhow::anyhow!("the node's address is unknown: set --{}-node", self.underlay_protocol))
    }
}
