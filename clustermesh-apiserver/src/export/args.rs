//! The API server's options; names are Cilium's where it has one, and etcd's where they are about the store.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use clustermesh::Own;

use crate::kvstoremesh::MirrorArgs;

/// Export this cluster's state, so that other clusters can read it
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
    /// The local cluster
    #[command(flatten)]
    pub own: Own,
    /// The cluster's own store, to export: etcd.address=URL or etcd.config=FILE, and optionally etcd.qps=N, etcd.maxInflight=N
    #[arg(long, default_value = "", value_name = "KEY=VALUE,...")]
    pub kvstore_opt: String,
    /// Instead of a store: directory of Kubernetes objects to export; changes apply at once
    #[arg(long)]
    pub k8s_manifests: Option<PathBuf>,
    /// Whether namespaces without the annotation clustermesh.cilium.io/global are exported; with --kvstore-opt the operator's option wins
    #[arg(long, default_value_t = true, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub clustermesh_default_global_namespace: bool,
    /// Export the ServiceExports in --k8s-manifests (Multi-Cluster Services API)
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub clustermesh_enable_mcs_api: bool,
    /// With --k8s-manifests: the form in which Services are exported. EndpointSlices always are; only-endpointslice leaves out
    /// the form that older clusters read
    #[arg(long, default_value = "prefer-legacy", hide = true)]
    pub clustermesh_service_v2: clustermesh::ServiceMode,
    /// With --data-dir: how long exported keys stay in it after this process stops renewing them
    #[arg(long, default_value = "15m", value_parser = kvstore::lease_ttl)]
    pub kvstore_lease_ttl: Duration,
    /// Addresses for other clusters: https://IP:PORT, http://IP:PORT or unix:///PATH, separated by commas. A client without TLS
    /// may read what remote clusters may read, and write nothing
    #[arg(long, value_delimiter = ',', default_value = "http://127.0.0.1:2379")]
    pub listen_client_urls: Vec<String>,
    /// Addresses that serve only the embedded store's own metrics and health, separated by commas
    #[arg(long, value_delimiter = ',')]
    pub listen_metrics_urls: Vec<String>,
    /// Server certificate with its chain, PEM
    #[arg(long)]
    pub cert_file: Option<PathBuf>,
    /// Key of the server certificate, PEM; only its owner may be able to read it
    #[arg(long)]
    pub key_file: Option<PathBuf>,
    /// Authorities that issue client certificates, PEM; the common name of a client's certificate is its user name
    #[arg(long)]
    pub trusted_ca_file: Option<PathBuf>,
    /// Client certificates that were revoked, PEM or DER; read again when the file changes
    #[arg(long, requires = "trusted_ca_file")]
    pub client_crl_file: Option<PathBuf>,
    /// Allow http:// on addresses that other machines can reach. Anyone who reaches them can read this cluster's state
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub allow_insecure_listener: bool,
    /// Directory for exported keys that survive a restart; without it every start begins with an empty store
    #[arg(long)]
    pub data_dir: Option<PathBuf>,
    /// Directory for files of the running process; its root.sock gives full access to the store
    #[arg(long, default_value = "/var/run/causeway/clustermesh-apiserver")]
    pub state_dir: PathBuf,
    /// Read additional users, one per remote cluster, from --cluster-users-config-path
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub cluster_users_enabled: bool,
    /// File of additional users; changes apply at once
    #[arg(long, default_value = "/var/lib/cilium/etcd-config/users.yaml")]
    pub cluster_users_config_path: PathBuf,
    /// Directory with the cluster's authorities, as `causeway clustermesh enable` sets it. With it the server renews its own
    /// certificate, hands out and renews those of invited clusters, and fetches and renews ours from them
    #[arg(long, value_name = "DIR", requires_all = ["cert_file", "key_file"])]
    pub mesh_pki_dir: Option<PathBuf>,
    /// Also mirror remote clusters into this server's store, as the process kvstoremesh does
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub kvstoremesh: bool,
    /// What is mirrored
    #[command(flatten, next_help_heading = "With --kvstoremesh")]
    pub mirror: MirrorArgs,
    /// Port of /readyz, /healthz and /status
    #[arg(long, default_value_t = 9880)]
    pub health_port: u16,
    /// Address to listen on for --health-port
    #[arg(long, default_value = "0.0.0.0")]
    pub health_address: IpAddr,
    /// Address of /metrics, such as :9962; not served unless set
    #[arg(long, value_parser = runtime::listen_address)]
    pub prometheus_serve_addr: Option<SocketAddr>,
    /// Secrets and ConfigMaps that are kept as files
    #[command(flatten, next_help_heading = None)]
    pub k8s_files: k8s::ObjectFiles,
    /// Logging
    #[command(flatten)]
    pub log: runtime::LogOptions,
}
