//! `causeway kvstore serve`: the embedded store, with etcd's flags.

mod clients;
mod cluster;
mod duration;
mod file;
mod flags;
mod gather;
mod history;
mod open_access;
mod peers;
mod tls;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result};
use kvstore_server::{BackupDir, Backups, Config, Server, StartError, TlsSource};

use duration::duration;

pub use gather::gather;

/// How often the process checks that the store is still running.
const LOOK: Duration = Duration::from_millis(200);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Configuration file in etcd's YAML format; if given, etcd's other flags and ETCD_* variables are ignored
    #[arg(long)]
    config_file: Option<PathBuf>,
    /// Name of the member
    #[arg(long, default_value = "default")]
    name: String,
    /// Data directory; NAME.store by default
    #[arg(long)]
    data_dir: Option<PathBuf>,
    /// URLs to listen on for clients: http://IP:PORT, https://IP:PORT or unix:///PATH, separated by commas
    #[arg(long, value_delimiter = ',', default_value = "http://127.0.0.1:2379")]
    listen_client_urls: Vec<String>,
    /// Same as --listen-metrics-urls
    #[arg(long, value_delimiter = ',')]
    listen_client_http_urls: Vec<String>,
    /// Additional URLs to listen on that serve only health and metrics
    #[arg(long, value_delimiter = ',')]
    listen_metrics_urls: Vec<String>,
    /// Client URLs in the member list; those of --listen-client-urls by default
    #[arg(long, value_delimiter = ',')]
    advertise_client_urls: Vec<String>,
    /// Size of the data in bytes from which on writes are refused; 0 means 2 GiB
    #[arg(long, default_value_t = 0)]
    quota_backend_bytes: u64,
    /// Largest size of a request, in bytes
    #[arg(long, default_value_t = 3 << 19)]
    max_request_bytes: usize,
    /// Largest number of operations in a transaction
    #[arg(long, default_value_t = 128)]
    max_txn_ops: usize,
    /// Whether --auto-compaction-retention is a time (periodic) or a number of revisions
    #[arg(long, default_value = "periodic", value_parser = ["periodic", "revision"])]
    auto_compaction_mode: String,
    /// How much history to keep: a time (1h, 30m; a plain number means hours) or a number of revisions; 0 keeps all
    /// [default: 1h; all with --auto-compaction-mode=revision]
    #[arg(long)]
    auto_compaction_retention: Option<String>,
    /// Interval of progress notifications on idle watches that requested them
    #[arg(long, default_value = "10m", value_parser = duration)]
    watch_progress_notify_interval: Duration,
    /// Type of authentication tokens: simple, or jwt,sign-method=M,priv-key=FILE[,pub-key=FILE][,ttl=D]
    #[arg(long, default_value = "simple")]
    auth_token: String,
    /// Seconds after which an unused simple token expires
    #[arg(long, default_value_t = 300)]
    auth_token_ttl: u64,
    /// Cost of password hashes, from 4 to 31: each step doubles the time
    #[arg(long, default_value_t = 10)]
    bcrypt_cost: u32,
    /// Directory for periodic snapshots; without it none are saved
    #[arg(long)]
    backup_dir: Option<PathBuf>,
    /// Interval between periodic snapshots
    #[arg(long, default_value = "1h", value_parser = duration, requires = "backup_dir")]
    backup_interval: Duration,
    /// Number of periodic snapshots to keep
    #[arg(long, default_value_t = 24, requires = "backup_dir", value_parser = clap::value_parser!(u32).range(1..))]
    backup_retention: u32,
    /// Acknowledge writes before they are on disk; for tests only, because a crash loses data
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    unsafe_no_fsync: Option<bool>,
    #[command(flatten)]
    clients: clients::Args,
    #[command(flatten)]
    tls: tls::Args,
    #[command(flatten)]
    log: runtime::LogOptions,
    #[command(flatten)]
    cluster: cluster::Args,
}

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    runtime::init_logging(&args.log, &[("member", args.name.clone())]).map_err(anyhow::Error::msg)?;
    let config = config(args)?;
    let quota = config.quota_backend_bytes;
    let data_dir = config.data_dir.clone();
    let certificates = matches!(&config.tls, Some(TlsSource::Files(files)) if files.trusted_ca_file.is_some());
    let server = tokio::task::spawn_blocking(move || Server::start(config))
        .await?
        .map_err(|error| explain(error, &data_dir))
        .with_context(|| format!("start the store in {}", data_dir.display()))?;
    tracing::info!(urls = %server.client_urls().join(","), data_dir = %data_dir.display(), quota, "the store serves clients");
    if !server.is_auth_enabled() {
        open_access::open_urls(server.client_urls(), certificates)
            .for_each(|url| tracing::warn!("{}", open_access::warning(url)));
    }
    tell_systemd(sd_notify::NotifyState::Ready);
    let ended = async {
        while !server.has_ended() {
            tokio::time::sleep(LOOK).await;
        }
    };
    tokio::select! {
        signal = runtime::terminated() => {
            signal.context("listen for signals")?;
        }
        () = ended => {}
    }
    tell_systemd(sd_notify::NotifyState::Stopping);
    tokio::task::spawn_blocking(move || server.stop()).await?.context("the store stopped by itself")?;
    Ok(ExitCode::SUCCESS)
}

/// Adds what to do on a server.
fn explain(error: StartError, data_dir: &Path) -> anyhow::Error {
    if matches!(error, StartError::Replaced { .. }) {
        return anyhow::anyhow!(
            "{error}. Put the later data back, which a disk may have been mounted over, or run `causeway join ADDRESS TOKEN --server` \
             with another server. To go on from this data and lose the later writes, run `causeway recover --force`"
        );
    }
    // With another address, a flag of the store is not the cure: certificates and clients have it, too.
    let layout = bootstrap::Layout::default();
    let is_ours = matches!(error, StartError::Listen(_)) && data_dir == layout.store_data;
    is_ours.then(|| bootstrap::check_store_address(&layout).err()).flatten().unwrap_or_else(|| error.into())
}

/// Notifies systemd. Does nothing if it did not start the process with a notification socket.
fn tell_systemd(state: sd_notify::NotifyState<'_>) {
    if let Err(error) = sd_notify::notify(&[state]) {
        tracing::warn!(%error, "cannot notify systemd");
    }
}

fn config(args: Args) -> Result<Config> {
    args.advertise_client_urls.iter().try_for_each(|url| cluster::check_advertised("--advertise-client-urls", url))?;
    let replication = args.cluster.replication(&args.name)?;
    let defaults = Config::default();
    let quota = if args.quota_backend_bytes == 0 { defaults.quota_backend_bytes } else { args.quota_backend_bytes };
    let (every, keep) = (args.backup_interval, args.backup_retention as usize);
    anyhow::ensure!(!every.is_zero(), "--backup-interval must be at least a second");
    let backups = args.backup_dir.map(|path| Backups { dir: BackupDir { path, keep }, every });
    let tls = args.tls.source(&args.listen_client_urls)?;
    let listen_metrics_urls = [args.listen_metrics_urls, args.listen_client_http_urls].concat();
    let data_dir = args.data_dir.unwrap_or_else(|| PathBuf::from(format!("{}.store", args.name)));
    Ok(Config {
        replaced_stores: bootstrap::replaced_stores(&bootstrap::Layout::default(), &data_dir)?,
        data_dir,
        auto_compaction: history::compaction(&args.auto_compaction_mode, args.auto_compaction_retention.as_deref())?,
        backups,
        name: args.name,
        listen_client_urls: args.listen_client_urls,
        advertise_client_urls: args.advertise_client_urls,
        initial_advertise_peer_urls: args.cluster.initial_advertise_peer_urls,
        replication,
        initial_cluster_token: args.cluster.initial_cluster_token,
        quota_backend_bytes: quota,
        max_request_bytes: args.max_request_bytes,
        max_txn_ops: args.max_txn_ops,
        watch_progress_notify_interval: args.watch_progress_notify_interval,
        auth_token: args.auth_token,
        auth_token_ttl: Duration::from_secs(args.auth_token_ttl),
        bcrypt_cost: args.bcrypt_cost,
        unsafe_no_fsync: args.unsafe_no_fsync == Some(true),
        wal_segment_bytes: defaults.wal_segment_bytes,
        workers: defaults.workers,
        clients: args.clients.clients(),
        tls,
        plain_user: None,
        root_socket: None,
        listen_metrics_urls,
    })
}
