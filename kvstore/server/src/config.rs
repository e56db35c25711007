//! Configuration of a store. Names and defaults are etcd's.

use std::{path::PathBuf, time::Duration};

use crate::{
    backups::Backups,
    disk::WalOptions,
    driver::AutoCompaction,
    edge::{ClientOptions, TlsConfig},
};

/// etcd's default, and its recommended bound.
const QUOTA_BYTES: u64 = 2 << 30;
const MAX_REQUEST_BYTES: usize = 3 << 19;
const MAX_TXN_OPS: usize = 128;
const NOTIFY_EVERY: Duration = Duration::from_secs(600);

/// Where the certificate for `https://` URLs comes from.
#[derive(Debug, Clone)]
pub enum TlsSource {
    /// Certificate files that the operator provides.
    Files(TlsConfig),
    /// A self-signed certificate that the store generates in its data directory, valid for this many years.
    Auto { years: u32 },
}

/// How a member finds the others and talks to them.
#[derive(Debug, Clone)]
pub struct Replication {
    /// Empty: a member that is alone does not listen, and another listens on its advertised peer URLs.
    pub listen_peer_urls: Vec<String>,
    /// Names and peer URLs of the members, for an empty data directory. Empty: this member alone.
    pub initial_cluster: Vec<(String, String)>,
    /// An empty data directory joins a running cluster, to which the member was added.
    pub joins: bool,
    /// Removes all other members at the start.
    pub force_new_cluster: bool,
    pub tls: Option<PeerTls>,
    /// At most a second.
    pub heartbeat_interval: Duration,
    pub election_timeout: Duration,
    pub snapshot_catchup_entries: u64,
    pub max_learners: usize,
    pub strict_reconfig_check: bool,
    /// Time between two comparisons of the members' hashes.
    pub corrupt_check_time: Duration,
}

/// Mutual TLS between members.
#[derive(Debug, Clone)]
pub struct PeerTls {
    pub cert_file: PathBuf,
    pub key_file: PathBuf,
    /// Certificate and key for outgoing connections, if they are others.
    pub client: Option<(PathBuf, PathBuf)>,
    pub trusted_ca_file: PathBuf,
    pub crl_file: Option<PathBuf>,
    /// A member's certificate must have one of these common names, and be valid for one of these hosts. Empty: any.
    pub allowed_common_names: Vec<String>,
    pub allowed_hostnames: Vec<String>,
    /// The name that a member's certificate must be valid for, in place of the host of its peer URL.
    pub server_name: Option<String>,
}

impl PeerTls {
    /// Whether the authority gives each member a certificate with its own name. Members of etcd often share one.
    pub(crate) fn names_members(&self) -> bool {
        let authorities = std::fs::read_to_string(&self.trusted_ca_file).unwrap_or_default();
        let first = certificates::Details::first(&authorities);
        first.is_some_and(|authority| authority.common_name.starts_with(certificates::OF_NAMED_MEMBERS))
    }
}

#[derive(Debug, Clone)]
pub struct Config {
    /// The member's name, as member lists show it.
    pub name: String,
    pub data_dir: PathBuf,
    /// `http://IP:PORT`, `https://IP:PORT` or `unix://PATH`; port 0 takes one that is free.
    pub listen_client_urls: Vec<String>,
    /// URLs that serve only health and metrics, never keys.
    pub listen_metrics_urls: Vec<String>,
    /// For `https://` URLs.
    pub tls: Option<TlsSource>,
    /// The user that clients without TLS act as. `None`: they are anonymous. A token in the request takes precedence.
    pub plain_user: Option<String>,
    /// A Unix socket whose clients act as `root`, for the process that runs the store. Only its owner can open it.
    pub root_socket: Option<PathBuf>,
    /// Client URLs in the member list. Empty: the URLs that the store listens on.
    pub advertise_client_urls: Vec<String>,
    /// Peer URLs in the member list.
    pub initial_advertise_peer_urls: Vec<String>,
    pub replication: Replication,
    /// With a token the cluster ID is derived from it, as in etcd. Without one the ID is random.
    pub initial_cluster_token: Option<String>,
    /// Writes are refused when the accounted size exceeds this many bytes.
    pub quota_backend_bytes: u64,
    pub max_request_bytes: usize,
    pub max_txn_ops: usize,
    pub watch_progress_notify_interval: Duration,
    pub auto_compaction: AutoCompaction,
    /// Scheduled snapshots.
    pub backups: Option<Backups>,
    /// Acknowledges writes before they are on disk: for tests only.
    pub unsafe_no_fsync: bool,
    /// Size of one WAL segment. After a few segments the state is written to a checkpoint and old segments are removed.
    /// Small values are for tests.
    pub wal_segment_bytes: u64,
    /// IDs of stores that another one has replaced. Their data does not start.
    pub replaced_stores: Vec<u64>,
    /// Kind of authentication tokens: `simple`, or `jwt,sign-method=...,priv-key=...`.
    pub auth_token: String,
    /// A simple token expires when it was not used for this long.
    pub auth_token_ttl: Duration,
    /// bcrypt's cost: each step doubles the time to hash a password.
    pub bcrypt_cost: u32,
    /// Limits and timeouts for client connections.
    pub clients: ClientOptions,
    /// Number of threads that serve clients. One more thread writes to the disk.
    pub workers: usize,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            name: "default".to_owned(),
            data_dir: PathBuf::from("default.etcd"),
            listen_client_urls: vec!["http://127.0.0.1:2379".to_owned()],
            listen_metrics_urls: Vec::new(),
            tls: None,
            plain_user: None,
            root_socket: None,
            advertise_client_urls: Vec::new(),
            initial_advertise_peer_urls: vec!["http://localhost:2380".to_owned()],
            replication: Replication::default(),
            initial_cluster_token: None,
            quota_backend_bytes: QUOTA_BYTES,
            max_request_bytes: MAX_REQUEST_BYTES,
            max_txn_ops: MAX_TXN_OPS,
            watch_progress_notify_interval: NOTIFY_EVERY,
            auto_compaction: AutoCompaction::Off,
            backups: None,
            unsafe_no_fsync: false,
            wal_segment_bytes: WalOptions::default().segment_bytes,
            replaced_stores: Vec::new(),
            auth_token: "simple".to_owned(),
            auth_token_ttl: Duration::from_secs(300),
            bcrypt_cost: crate::passwords::DEFAULT_COST,
            clients: ClientOptions::default(),
            workers: std::thread::available_parallelism().map_or(2, usize::from).min(8),
        }
    }
}

impl Default for Replication {
    fn default() -> Self {
        let options = crate::core::Options::default();
        Self {
            listen_peer_urls: Vec::new(),
            initial_cluster: Vec::new(),
            joins: false,
            force_new_cluster: false,
            tls: None,
            heartbeat_interval: options.tick,
            election_timeout: options.election(),
            snapshot_catchup_entries: options.catch_up_entries,
            max_learners: options.max_learners,
            strict_reconfig_check: options.strict_changes,
            corrupt_check_time: options.hash_every,
        }
    }
}

/// Whether a peer URL has TLS, and its host and port; `None` unless it has the form `http[s]://HOST:PORT`.
pub fn peer_address(url: &str) -> Option<(bool, &str, u16)> {
    let (scheme, authority) = url.split_once("://").filter(|(scheme, _)| ["http", "https"].contains(scheme))?;
    let (host, port) = authority.trim_end_matches('/').rsplit_once(':')?;
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    rustls::pki_types::ServerName::try_from(host).ok()?;
    Some((scheme == "https", host, port.parse().ok().filter(|port| *port > 0)?))
}
