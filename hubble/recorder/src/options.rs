//! Hubble's options of the agent; names are Cilium's where it has one.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

/// A record needs about 250 bytes.
const QUEUE_SIZE: usize = 65_536;

/// Hubble
#[derive(Debug, Clone, clap::Args)]
#[group(id = "hubble")]
pub struct Options {
    /// Record flows: who talks to whom, and why packets are dropped
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub enable_hubble: bool,
    /// Socket on which this node's flows are served [default: hubble.sock beside --socket-path]
    #[arg(long, value_name = "FILE")]
    pub hubble_socket_path: Option<PathBuf>,
    /// Address at which relays read flows, such as :4244; the port must be the same on all nodes. Not served unless set
    #[arg(long, value_parser = runtime::listen_address)]
    pub hubble_listen_address: Option<SocketAddr>,
    /// Serve that address without TLS, to everybody who reaches it
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub hubble_disable_tls: bool,
    /// Certificate for that address, with the name *.CLUSTER.hubble-grpc.cilium.io
    #[arg(long, value_name = "FILE")]
    pub hubble_tls_cert_file: Option<PathBuf>,
    /// Its key
    #[arg(long, value_name = "FILE")]
    pub hubble_tls_key_file: Option<PathBuf>,
    /// Authorities of which a relay needs a certificate
    #[arg(long, value_name = "FILE,...", value_delimiter = ',')]
    pub hubble_tls_client_ca_files: Vec<PathBuf>,
    /// Meshed clusters whose pods and nodes may read this node's flows; * for all [default: none]
    #[arg(long, value_name = "CLUSTER,...", value_delimiter = ',')]
    pub hubble_allow_clusters: Vec<String>,
    /// Tell relays the IPv6 address of nodes that have both
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub hubble_prefer_ipv6: bool,
    /// Number of the latest flows that are kept in memory
    #[arg(long, default_value_t = 4095, value_parser = clap::value_parser!(u32).range(1..=1 << 20))]
    pub hubble_event_buffer_capacity: u32,
    /// Most flows that wait for the history, for exporters, or for metrics [default: 65536]
    #[arg(long, value_parser = clap::value_parser!(u32).range(..=1 << 22))]
    pub hubble_event_queue_size: Option<u32>,
    /// Shortest time between two reports of lost events to one reader
    #[arg(long, default_value = "1s", value_parser = time)]
    pub hubble_lost_event_send_interval: Duration,
    /// Record only these types of events: drop, trace, trace-sock, policy-verdict, l7 [default: all]
    #[arg(long, value_name = "TYPE,...", value_delimiter = ',', value_parser = kind)]
    pub hubble_monitor_events: Vec<i32>,
    /// Name the policies behind each verdict
    #[arg(long, default_value_t = true, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub hubble_network_policy_correlation_enabled: bool,
    /// Disk space below --lib-dir for drops and denials, in MB; 0 keeps none
    #[arg(long, default_value_t = 100)]
    pub hubble_history_max_size_mb: u32,
    /// How long they are kept
    #[arg(long, default_value = "24h", value_parser = time)]
    pub hubble_history_max_age: Duration,
    /// File to which flows are written as JSON lines, or stdout
    #[arg(long, value_name = "FILE")]
    pub hubble_export_file_path: Option<PathBuf>,
    /// Size at which that file is rotated
    #[arg(long, default_value_t = 10)]
    pub hubble_export_file_max_size_mb: u32,
    /// Number of rotated files that are kept
    #[arg(long, default_value_t = 5)]
    pub hubble_export_file_max_backups: u32,
    /// Compress rotated files with gzip
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub hubble_export_file_compress: bool,
    /// Export only flows that match one of these filters, in JSON
    #[arg(long, value_name = "FILTERS")]
    pub hubble_export_allowlist: Option<String>,
    /// Export no flows that match one of these filters, in JSON
    #[arg(long, value_name = "FILTERS")]
    pub hubble_export_denylist: Option<String>,
    /// Export only these fields of flows
    #[arg(long, value_name = "FIELD,...", value_delimiter = ',')]
    pub hubble_export_fieldmask: Vec<String>,
    /// Export how many flows agree in these fields, in place of the flows
    #[arg(long, value_name = "FIELD,...", value_delimiter = ',')]
    pub hubble_export_fieldaggregate: Vec<String>,
    /// How often those numbers are exported
    #[arg(long, default_value = "0s", value_parser = time)]
    pub hubble_export_aggregation_interval: Duration,
    /// YAML file with further exporters; changes apply at once
    #[arg(long, value_name = "FILE")]
    pub hubble_flowlogs_config_path: Option<PathBuf>,
    /// Metrics to make of flows, separated by blanks: dns, drop, flow, flows-to-world, http, httpV2, icmp, policy, port-distribution, tcp; each
    /// with options, as in drop:sourceContext=namespace
    #[arg(long, value_name = "METRICS")]
    pub hubble_metrics: Option<String>,
    /// YAML file with the metrics instead; changes apply at once
    #[arg(long, value_name = "FILE")]
    pub hubble_dynamic_metrics_config_path: Option<PathBuf>,
    /// Most series of one metric
    #[arg(long, default_value_t = 10_000)]
    pub hubble_metrics_max_series: u32,
    /// Address of Hubble's /metrics, such as :9965; not served unless set
    #[arg(long, value_parser = runtime::listen_address)]
    pub hubble_metrics_server: Option<SocketAddr>,
    /// Serve that address with TLS
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub hubble_metrics_server_enable_tls: bool,
    /// Certificate for that address
    #[arg(long, value_name = "FILE")]
    pub hubble_metrics_server_tls_cert_file: Option<PathBuf>,
    /// Its key
    #[arg(long, value_name = "FILE")]
    pub hubble_metrics_server_tls_key_file: Option<PathBuf>,
    /// Authorities of which a reader of those metrics needs a certificate
    #[arg(long, value_name = "FILE,...", value_delimiter = ',')]
    pub hubble_metrics_server_tls_client_ca_files: Vec<PathBuf>,
    /// What flows hide
    #[command(flatten)]
    pub redaction: crate::redaction::Redaction,
}

impl Options {
    pub(crate) fn queue_size(&self) -> usize {
        self.hubble_event_queue_size.filter(|size| *size > 0).map_or(QUEUE_SIZE, |size| size as usize)
    }
}

pub(crate) fn time(text: &str) -> Result<Duration, String> {
    runtime::duration(text).ok_or_else(|| format!("{text:?} is not a time such as 30s"))
}

fn kind(text: &str) -> Result<i32, String> {
    let known = hubble_flows::kind::NAMES.map(|(name, _)| name).join(", ");
    hubble_flows::kind::named(text).ok_or_else(|| format!("{text:?} is none of {known}"))
}
