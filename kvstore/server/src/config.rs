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
    /// Peer URLs in the member list. A single member does not listen on them.
    pub initial_advertise_peer_urls: Vec<String>,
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
            initial_cluster_token: None,
            quota_backend_bytes: QUOTA_BYTES,
            max_request_bytes: MAX_REQUEST_BYTES,
            max_txn_ops: MAX_TXN_OPS,
            watch_progress_notify_interval: NOTIFY_EVERY,
            auto_compaction: AutoCompaction::Off,
            backups: None,
            unsafe_no_fsync: false,
            wal_segment_bytes: WalOptions::default().segment_bytes,
            auth_token: "simple".to_owned(),
            auth_token_ttl: Duration::from_secs(300),
            bcrypt_cost: crate::passwords::DEFAULT_COST,
            clients: ClientOptions::default(),
            workers: std::thread::available_parallelism().map_or(2, usize::from).min(8),
        }
    }
}
