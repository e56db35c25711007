//! The configuration of an operator, and how the options determine it.

use std::path::PathBuf;
use std::time::Duration;

use clustermesh::{CertificateFiles, Connect};
use ipam::ClusterPool;

use crate::{Args, KubernetesOptions, Pace, ServiceRanges};

/// The configuration of an operator.
#[derive(Debug, Clone)]
pub struct Config {
    /// The cluster. With id 0 it is in no mesh, and exports nothing to other clusters.
    pub own: clustermesh::Own,
    /// The certificates whose expiry is watched.
    pub certificates: CertificateFiles,
    /// How long leased keys outlive their writer.
    pub lease_ttl: Duration,
    /// How often and how fast unused identities are deleted.
    pub identity_gc: Pace,
    /// How often to look for dead nodes whose keys have no lease; 0: never.
    pub nodes_gc_interval: Duration,
    /// The pools from which nodes get ranges of pod addresses. Empty: nodes have ranges of their own.
    pub pools: Vec<ClusterPool>,
    /// An IPv4 pool that counts only if a node has a range of it: the cluster had it before IPv6 was added.
    pub displaced_pool: Option<ClusterPool>,
    /// Whether nodes also get ranges of CiliumPodIPPool objects.
    pub multi_pool: bool,
    /// The ranges from which Services without an address get one.
    pub service_ranges: ServiceRanges,
    /// The remote clusters. They are read only for the next two.
    pub remotes: Option<Remotes>,
    /// Whether services are exported and merged by the Multi-Cluster Services API.
    pub service_exports: bool,
    /// Whether global Services get EndpointSlices with the backends of remote clusters.
    pub global_slices: bool,
    /// Whether namespaces that do not say whether they are global are exported.
    pub global_by_default: bool,
    /// Where Kubernetes objects come from.
    pub objects: k8s::Source,
    /// The file for the copy of the objects of `causeway apply`.
    pub applied_copy: Option<PathBuf>,
    /// The folder for the last known nodes, addresses and identities.
    pub snapshots: Option<PathBuf>,
    /// Which policies agents enforce.
    pub policy: k8s::PolicyOptions,
    /// The defaults that agents have.
    pub defaults: model::Defaults,
    /// What is done with Ingresses.
    pub gateway: gateway::Options,
    /// What to write back, if they come from an API server.
    pub kubernetes: Option<KubernetesOptions>,
    /// The name of its machine.
    pub host: String,
    /// The name of this operator in logs.
    pub identity: String,
}

/// The clusters whose service exports and backends are read.
#[derive(Clone)]
pub struct Remotes {
    /// A directory with a client file for each cluster; `None`: there are no remote clusters.
    pub directory: Option<PathBuf>,
    /// Connects to a cluster.
    pub connect: Connect,
    /// What is demanded of them.
    pub guards: clustermesh::Guards,
    /// How strictly the addresses of their backends are checked.
    pub trust: clustermesh::Trust,
    /// When the backends of a lost cluster are removed.
    pub withdrawal: clustermesh::Withdrawal,
}

impl std::fmt::Debug for Remotes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Remotes").field("directory", &self.directory).finish_non_exhaustive()
    }
}

// === impl Config ===

impl Config {
    /// Builds the configuration from options. `store` has the options for this cluster's store; its limits also apply
    /// to connections to other clusters.
    pub(crate) async fn from_args(args: &Args, store: &kvstore::Options) -> anyhow::Result<Self> {
        anyhow::ensure!(
            args.api_server.is_enabled() || !args.clustermesh_enable_endpoint_sync,
            "--clustermesh-enable-endpoint-sync writes EndpointSlices to a Kubernetes API server: set --enable-k8s, or \
             leave the option out"
        );
        let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        let manifests = k8s::Manifests {
            directory: args.k8s_manifests.clone(),
            copies: args.lib_dir.as_ref().map(|directory| directory.join("operator-manifests")),
        };
        let mut kinds = k8s::WatchedKind::of_operator(args.kubernetes.identity_allocation_mode);
        kinds.extend(k8s::WatchedKind::of_envoy(&args.gateway).chain(k8s::WatchedKind::of_ingress(&args.gateway)));
        kinds.extend(
            args.kubernetes.bgp.enable_bgp_control_plane.then(k8s::WatchedKind::of_bgp_operator).unwrap_or_default(),
        );
        anyhow::ensure!(
            args.api_server.is_enabled() || args.kubernetes.bgp.router_ids().is_none(),
            "--bgp-router-id-allocation-mode=ip-pool needs a Kubernetes API server: on plain hosts, set routerID in a \
             CiliumBGPNodeConfigOverride"
        );
        Ok(Self {
            own: args.own.clone(),
            certificates: CertificateFiles::of_store(store).with_remotes(args.clustermesh_config.clone()),
            lease_ttl: args.kvstore_lease_ttl,
            identity_gc: args.identity_gc(),
            nodes_gc_interval: args.nodes_gc_interval,
            pools: args.pools()?,
            displaced_pool: args.displaced_pool(),
            multi_pool: args.ipam == Some(ipam::Mode::MultiPool),
            service_ranges: ServiceRanges::parse(&args.ipv4_service_range, &args.ipv6_service_range)?,
            service_exports: args.clustermesh_enable_mcs_api,
            global_slices: args.clustermesh_enable_endpoint_sync,
            remotes: (args.clustermesh_enable_mcs_api || args.clustermesh_enable_endpoint_sync).then(|| Remotes {
                directory: args.clustermesh_config.clone(),
                connect: clustermesh::etcd_connector(store.clone()),
                guards: args.guards,
                trust: args.clustermesh_trust,
                withdrawal: args.withdrawal,
            }),
            global_by_default: args.clustermesh_default_global_namespace,
            objects: k8s::Source::open(&args.api_server, manifests, kinds).await?,
            applied_copy: args.lib_dir.as_ref().map(|directory| directory.join("operator-applied.json")),
            snapshots: (args.lib_dir.as_ref())
                .map(|directory| directory.join("operator-snapshots").join(args.own.name.as_str())),
            policy: args.policy,
            defaults: args.defaults_of.unwrap_or(model::Defaults::NEWEST),
            gateway: args.gateway.with_defaults(args.defaults_of.unwrap_or_default()),
            kubernetes: args.api_server.is_enabled().then(|| args.kubernetes.clone()),
            host: host.trim().to_owned(),
            identity: format!("{}-{}", host.trim(), std::process::id()),
        })
    }
}
