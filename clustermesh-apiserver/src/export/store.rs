//! The embedded store that other clusters read. It accepts clients only once its users exist.
//!
//! Without a data directory, every start creates an empty store with a new etcd cluster id. Readers notice the new id
//! and wait for canaries. With a data directory, readers see the store that they know, so the canaries of the last run
//! are deleted before clients are accepted: they would announce data that is not complete yet.

use std::fs::{File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use etcd_client::DeleteOptions;
use kvstore::{Client, ClientOptions, Etcd, EtcdConfig};
use kvstore_server::{AutoCompaction, Config, Server};
use model::ClusterName;
use wire::{access, synced};

use super::listeners::Files;
use super::store_roles;

/// How much history is kept: a reader that is further behind must list again. The same as in Cilium's chart.
const HISTORY: Duration = Duration::from_secs(3600);

/// The directory, below the state directory, of a store that is deleted at the next start.
const SCRATCH: &str = "store";

/// How often to check whether the store still runs.
const LOOK: Duration = Duration::from_millis(200);

/// Where the store listens, and where it keeps its files.
#[derive(Debug, Clone)]
pub struct StoreConfig {
    /// URLs for clients.
    pub urls: Vec<String>,
    /// URLs that serve only metrics.
    pub metrics_urls: Vec<String>,
    /// The files for `https://` URLs.
    pub files: Option<Files>,
    /// The directory for keys that survive a restart. `None`: keys are lost at a restart.
    pub data_dir: Option<PathBuf>,
    /// A directory that no other process uses.
    pub state_dir: PathBuf,
}

/// The running store. Dropping it stops it.
pub(super) struct Store {
    server: Server,
    /// The address at which this process connects with root rights.
    pub(super) root: EtcdConfig,
    pub(super) client: Arc<Client>,
    /// Paths that are deleted when the store stops.
    scratch: Vec<PathBuf>,
    /// The lock on the state directory. No other process can use it meanwhile.
    _held: File,
}

// === impl Store ===

impl Store {
    /// Starts the store and creates its users, then accepts clients.
    pub(super) async fn start(mut config: StoreConfig, cluster: &ClusterName) -> Result<Self> {
        // The URL of a Unix socket needs an absolute path.
        config.state_dir = std::path::absolute(&config.state_dir).context("find --state-dir")?;
        let state_dir = config.state_dir.clone();
        let held = hold(&state_dir).with_context(|| format!("use --state-dir {}", state_dir.display()))?;
        let socket = state_dir.join("root.sock");
        let scratch = vec![socket.clone(), state_dir.join(SCRATCH)];
        let server = tokio::task::spawn_blocking(move || start(config)).await??;
        let root = EtcdConfig::insecure(format!("unix://{}", socket.display()));
        let mut admin = kvstore::etcd_client(&root).await?;
        let canaries = synced::prefix(cluster);
        store_roles::set_up(&mut admin, cluster).await.context("set up the users of the store")?;
        let deleted = admin.delete(canaries, Some(DeleteOptions::new().with_prefix())).await;
        deleted.context("delete the canaries of the last run")?;
        server.open();
        // No rate limit: this client loads only our own store.
        let options = ClientOptions { qps: 0, ..ClientOptions::default() };
        let client = Client::new(Arc::new(Etcd::connect(&root, false)?), options);
        Ok(Self { server, root, client, scratch, _held: held })
    }

    pub(super) fn urls(&self) -> &[String] {
        self.server.client_urls()
    }

    /// Returns a function that says which clients were refused.
    pub(super) fn refusals(&self) -> Arc<dyn Fn() -> Vec<String> + Send + Sync> {
        Arc::new(self.server.refusals())
    }

    /// Returns if the store stops by itself.
    pub(super) async fn ended(&self) {
        while !self.server.has_ended() {
            tokio::time::sleep(LOOK).await;
        }
    }

    /// Stops the store and deletes its temporary files.
    pub(super) async fn stop(self) -> Result<()> {
        let ended = tokio::task::spawn_blocking(move || self.server.stop()).await?;
        for path in self.scratch {
            // The next start deletes what cannot be deleted now.
            let _ = if path.is_dir() { std::fs::remove_dir_all(path) } else { std::fs::remove_file(path) };
        }
        ended.context("the store stopped by itself")
    }
}

fn start(config: StoreConfig) -> Result<Server> {
    let scratch = config.state_dir.join(SCRATCH);
    let ephemeral = config.data_dir.is_none();
    if ephemeral {
        let removed = std::fs::remove_dir_all(&scratch);
        removed.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })?;
    }
    let data_dir = config.data_dir.unwrap_or(scratch);
    let store = Config {
        name: "clustermesh-apiserver".to_owned(),
        data_dir: data_dir.clone(),
        listen_client_urls: config.urls,
        listen_metrics_urls: config.metrics_urls,
        tls: config.files.map(Files::source),
        plain_user: Some(access::REMOTE.to_owned()),
        root_socket: Some(config.state_dir.join("root.sock")),
        auto_compaction: AutoCompaction::periodic(HISTORY),
        // No later start reads this store, so its writes need not be synced to disk.
        unsafe_no_fsync: ephemeral,
        // Everybody else only reads.
        clients: kvstore_server::ClientOptions { leases_need_root: true, ..Default::default() },
        ..Config::default()
    };
    Server::start_closed(store).with_context(|| format!("start the store in {}", data_dir.display()))
}

/// Creates the directory and locks it for this process. Its socket root.sock gives full access to the store.
fn hold(directory: &Path) -> Result<File> {
    runtime::Folder::State.make(directory)?;
    let path = directory.join("lock");
    let file = File::create(&path).with_context(|| format!("open {}", path.display()))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => bail!("another API server uses it: give each one its own"),
        Err(TryLockError::Error(error)) => Err(error).with_context(|| format!("lock {}", path.display())),
    }
}
