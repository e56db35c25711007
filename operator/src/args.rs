//! The operator's options; names are Cilium's where it has one.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use ipam::ClusterPool;
use model::{ClusterId, Defaults, IpFamily, Prefix};

use crate::{KubernetesOptions, Pace};

/// Run the operator of this cluster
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
    /// Key-value store: etcd
    #[arg(long, default_value = "etcd", value_parser = ["etcd"])]
    pub kvstore: String,
    /// How to reach the store: etcd.address=URL or etcd.config=FILE, and optionally etcd.qps=N, etcd.maxInflight=N
    #[arg(long, default_value = "", value_name = "KEY=VALUE,...")]
    pub kvstore_opt: String,
    /// How long leased keys stay in the store after their writer stops renewing them
    #[arg(long, default_value = "15m", value_parser = kvstore::lease_ttl)]
    pub kvstore_lease_ttl: Duration,
    /// How often unused identities are collected; one is deleted when two rounds in a row found it unused
    #[arg(long, default_value = "15m", value_parser = time)]
    pub identity_gc_interval: Duration,
    /// Period to which --identity-gc-rate-limit applies
    #[arg(long, default_value = "1m", value_parser = time)]
    pub identity_gc_rate_interval: Duration,
    /// Most identities to delete per --identity-gc-rate-interval
    #[arg(long, default_value_t = 2500, value_parser = clap::value_parser!(u32).range(1..))]
    pub identity_gc_rate_limit: u32,
    /// How often to look for dead nodes whose keys have no lease, and to delete them; 0: never
    #[arg(long, default_value = "5m", value_parser = time_or_never)]
    pub nodes_gc_interval: Duration,
    /// Who gives nodes the ranges of their pods: cluster-pool and multi-pool hand them out to nodes that ask, the latter also
    /// of the pools of CiliumPodIPPool objects; static and kubernetes leave it to the nodes [default: cluster-pool]
    #[arg(long, value_enum)]
    pub ipam: Option<ipam::Mode>,
    /// IPv4 ranges of the cluster's pods: the default pool [default: without --ipam, 10.<cluster-id>.0.0/16]
    #[arg(long, value_delimiter = ',')]
    pub cluster_pool_ipv4_cidr: Vec<Prefix>,
    /// Prefix length of the IPv4 range that each node gets
    #[arg(long, default_value_t = 24)]
    pub cluster_pool_ipv4_mask_size: u8,
    /// IPv6 ranges for pods of the whole cluster, separated by commas: the default pool
    #[arg(long, value_delimiter = ',')]
    pub cluster_pool_ipv6_cidr: Vec<Prefix>,
    /// Prefix length of the IPv6 range that each node gets
    #[arg(long, default_value_t = 112)]
    pub cluster_pool_ipv6_mask_size: u8,
    /// IPv4 range of the cluster's Services. Those without a clusterIP get an address of its upper half; auto: 172.30.0.0/16, where
    /// pods have IPv4 addresses
    #[arg(long, default_value = "auto")]
    pub ipv4_service_range: String,
    /// IPv6 range of the cluster's Services, in the same way; auto: fd9c:6f2e:41d7::/112, where pods have IPv6 addresses
    #[arg(long, default_value = "auto")]
    pub ipv6_service_range: String,
    /// Whether pods and global services are exported from namespaces without the annotation clustermesh.cilium.io/global
    #[arg(long, default_value_t = true, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub clustermesh_default_global_namespace: bool,
    /// Offer ServiceExports to other clusters, and merge theirs (Multi-Cluster Services API). A Kubernetes API server gets
    /// ServiceImports with their Services and EndpointSlices
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub clustermesh_enable_mcs_api: bool,
    /// Write EndpointSlices with the backends of other clusters, for global Services that are headless or have the annotation
    /// service.cilium.io/global-sync-endpoint-slices=true
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub clustermesh_enable_endpoint_sync: bool,
    /// Directory with one etcd client file per remote cluster; the file's name is the cluster's name. Used with
    /// --clustermesh-enable-mcs-api and --clustermesh-enable-endpoint-sync
    #[arg(long)]
    pub clustermesh_config: Option<PathBuf>,
    /// Which addresses of remote clusters may be written to EndpointSlices: pinned, declared or compatible, as for the agents
    #[arg(long, default_value = "declared")]
    pub clustermesh_trust: clustermesh::Trust,
    /// When the backends of a lost cluster leave the EndpointSlices
    #[command(flatten)]
    pub withdrawal: clustermesh::Withdrawal,
    /// What is demanded of remote clusters
    #[command(flatten)]
    pub guards: clustermesh::Guards,
    /// Directory of Kubernetes objects in YAML or JSON; changes apply at once
    #[arg(long)]
    pub k8s_manifests: Option<PathBuf>,
    /// Where to read Kubernetes objects instead
    #[command(flatten)]
    pub api_server: k8s::ApiServerOptions,
    /// Secrets and ConfigMaps that are kept as files
    #[command(flatten)]
    pub k8s_files: k8s::ObjectFiles,
    /// Which policies agents enforce
    #[command(flatten)]
    pub policy: k8s::PolicyOptions,
    /// Release whose defaults the agents have; the status of policies follows them [default: the newest]
    #[arg(long, value_name = "RELEASE")]
    pub defaults_of: Option<Defaults>,
    /// Ingress and CiliumEnvoyConfig
    #[command(flatten)]
    pub gateway: gateway::Options,
    /// What to write there
    #[command(flatten)]
    pub kubernetes: KubernetesOptions,
    /// Directory for state that must survive a reboot: copies of valid objects, and the last known nodes, addresses and identities
    /// [default: none are kept]
    #[arg(long)]
    pub lib_dir: Option<PathBuf>,
    /// Address of /healthz, /readyz and /metrics
    #[arg(long, default_value = "127.0.0.1:9234", value_parser = runtime::listen_address)]
    pub operator_api_serve_addr: SocketAddr,
    /// Additional address of /metrics, such as :9963
    #[arg(long, value_parser = runtime::listen_address)]
    pub operator_prometheus_serve_addr: Option<SocketAddr>,
    /// How the operator logs
    #[command(flatten)]
    pub log: runtime::LogOptions,
}

// === impl Args ===

impl Args {
    /// How identities are collected.
    pub fn identity_gc(&self) -> Pace {
        Pace {
            interval: self.identity_gc_interval,
            rate_interval: self.identity_gc_rate_interval,
            rate_limit: self.identity_gc_rate_limit,
        }
    }

    /// What nodes that ask are given ranges of by options; none with `--ipam=static`.
    ///
    /// # Errors
    ///
    /// When there is nothing to give, or it cannot be cut as is said.
    pub fn pools(&self) -> Result<Vec<ClusterPool>> {
        if self.ipam.is_some_and(|mode| !mode.is_of_operator()) {
            return Ok(Vec::new());
        }
        let mut ranges = self.cluster_pool_ipv4_cidr.clone();
        if self.ipam.is_none() && ranges.is_empty() && self.cluster_pool_ipv6_cidr.is_empty() {
            ranges.extend(default_pool(self.own.id));
        }
        let ipv4 = ClusterPool::try_new(ranges, self.cluster_pool_ipv4_mask_size, IpFamily::Ipv4);
        let ipv6 =
            ClusterPool::try_new(self.cluster_pool_ipv6_cidr.clone(), self.cluster_pool_ipv6_mask_size, IpFamily::Ipv6);
        let pools = [ipv4.context("--cluster-pool-ipv4-cidr")?, ipv6.context("--cluster-pool-ipv6-cidr")?];
        let pools: Vec<ClusterPool> = pools.into_iter().filter(|pool| !pool.is_empty()).collect();
        ensure!(
            !pools.is_empty() || self.ipam != Some(ipam::Mode::ClusterPool),
            "--ipam=cluster-pool: give --cluster-pool-ipv4-cidr, --cluster-pool-ipv6-cidr or both"
        );
        Ok(pools)
    }

    /// The default pool if only `--cluster-pool-ipv6-cidr` has put it out of force. It goes on where nodes have ranges of it.
    pub(crate) fn displaced_pool(&self) -> Option<ClusterPool> {
        let only_ipv6 = self.cluster_pool_ipv4_cidr.is_empty() && !self.cluster_pool_ipv6_cidr.is_empty();
        let range = default_pool(self.own.id).filter(|_| self.ipam.is_none() && only_ipv6)?;
        ClusterPool::try_new(vec![range], self.cluster_pool_ipv4_mask_size, IpFamily::Ipv4).ok()
    }
}

/// The range of a cluster's pods when nobody chose one: different for each cluster of a mesh. Numbers above 255 have none.
pub fn default_pool(id: ClusterId) -> Option<Prefix> {
    let second = u8::try_from(id.get()).ok()?;
    Prefix::try_new(Ipv4Addr::new(10, second, 0, 0).into(), 16).ok()
}

/// A time of a second at least: rounds without a pause would be an attack on the store.
fn time(text: &str) -> Result<Duration, String> {
    let time = kvstore::time(text)?;
    if time < Duration::from_secs(1) { Err(format!("{text} is shorter than 1s")) } else { Ok(time) }
}

fn time_or_never(text: &str) -> Result<Duration, String> {
    if kvstore::time(text)?.is_zero() { Ok(Duration::ZERO) } else { time(text) }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(clap::Parser)]
    struct Command {
        #[command(flatten)]
        args: Args,
    }

    #[test]
    fn defaults_work_and_bounds_hold() {
        let args = Command::try_parse_from(["operator"]).unwrap().args;
        assert_eq!(args.kvstore_lease_ttl, Duration::from_secs(900));
        assert_eq!(args.operator_api_serve_addr.port(), 9234);
        assert_eq!(args.identity_gc(), Pace::default());
        let parse = |word: &str| Command::try_parse_from(["operator", word]).unwrap().args;
        assert!(parse("--nodes-gc-interval=0s").nodes_gc_interval.is_zero());
        assert_eq!(
            parse("--operator-prometheus-serve-addr=:9963").operator_prometheus_serve_addr.unwrap().port(),
            9963
        );
        let pool = |words: &[&str]| {
            let args = Command::try_parse_from([&["operator"], words].concat()).unwrap().args;
            args.pools()
                .unwrap()
                .iter()
                .flat_map(|pool| pool.ranges().to_vec())
                .map(|range| range.to_string())
                .collect()
        };
        let pool: [Vec<String>; 4] = [
            pool(&["--cluster-id=7"]),
            pool(&["--cluster-id=7", "--cluster-pool-ipv4-cidr=10.99.0.0/16"]),
            pool(&["--cluster-id=7", "--ipam=static"]),
            pool(&["--cluster-id=300", "--max-connected-clusters=511"]),
        ];
        assert_eq!(pool, [vec!["10.7.0.0/16".to_owned()], vec!["10.99.0.0/16".to_owned()], vec![], vec![]]);
        for bad in [
            "--kvstore-lease-ttl=24s",
            "--kvstore-lease-ttl=25h",
            "--kvstore=consul",
            "--cluster-id=512",
            "--identity-gc-interval=0",
        ] {
            assert!(Command::try_parse_from(["operator", bad]).is_err(), "{bad}");
        }
    }
}
