//! Starts and stops a store: its threads, sockets and scheduled backups.

mod cluster_token;
mod forced;
mod lost_files;
mod new_member;
mod peers;
mod scrub;
mod tls;

use std::{
    path::PathBuf,
    sync::Arc,
    thread::JoinHandle,
    time::{Duration, Instant},
};

use runtime::Tasks;
use tokio::sync::watch;

use crate::{
    backups::Schedule,
    config::{Config, Replication},
    core::{Limits, state::State},
    disk::{Identity, RealFiles, WalOptions},
    driver::{Driver, Handle, RecoverError, Setup, Stopped, recover},
    edge::{ClientContext, ListenError, Listener, TlsError, Workers},
    metrics::Metrics,
    passwords::Passwords,
    pb::etcdserverpb::Member,
    shared_state::SharedState,
    tokens::{self, TokenError},
    transport::{self, Dialer, Transport},
};

/// A single member becomes leader as soon as its vote is on disk, so a longer wait means that the disk hangs.
const LEADS_WITHIN: Duration = Duration::from_secs(30);

/// Why a store does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    Data(#[from] RecoverError),
    #[error(transparent)]
    Listen(#[from] ListenError),
    #[error(transparent)]
    Tokens(#[from] TokenError),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(
        "{} holds a member of cluster {found:x}, and --initial-cluster-token {token:?} with --initial-advertise-peer-urls makes \
         cluster {wanted:x}: leave the token out to serve what is there, or name another --data-dir",
        data_dir.display()
    )]
    OtherCluster { data_dir: PathBuf, token: String, found: u64, wanted: u64 },
    #[error(
        "{} holds a store of one member, so it would not join the others of --initial-cluster: restore a snapshot on one machine \
         only, start it with only itself in --initial-cluster, and add the others with `causeway kvstore member add`. Former \
         members that still run then stop, and their later writes are lost",
        data_dir.display()
    )]
    Alone { data_dir: PathBuf },
    #[error("{} holds the store {found:x}, which another one has replaced on this server", data_dir.display())]
    Replaced { data_dir: PathBuf, found: u64 },
    #[error("the certificates for other members cannot be used")]
    PeerTls(#[source] TlsError),
    #[error("the certificate for connections to other members cannot be used")]
    PeerClient(#[source] std::io::Error),
    #[error("cannot listen for other members on {url}: {rule}; see --listen-peer-urls")]
    PeerUrl { url: String, rule: String },
    #[error("cannot start a thread")]
    Thread(#[source] std::io::Error),
    #[error("the store ended while it started")]
    Stopped(#[source] Stopped),
    #[error("the store has no leader after {} s: its disk may hang", LEADS_WITHIN.as_secs())]
    NoLeader,
}

/// A running store. Dropping it stops the store.
pub struct Server {
    opened: watch::Sender<bool>,
    handle: Handle,
    driver: Option<JoinHandle<Result<(), Stopped>>>,
    transport: Option<Transport>,
    election: Duration,
    workers: Workers,
    backups: Option<Schedule>,
    _files: lost_files::Watcher,
    _scrubber: scrub::Scrubber,
    urls: Vec<String>,
    shared: Arc<SharedState>,
}

// === impl Server ===

impl Server {
    /// Opens the data directory, recovers its contents, and listens for clients. The only voter does that once it leads;
    /// one of several does not wait for the others.
    ///
    /// # Errors
    /// When the directory cannot be used, a URL cannot be listened on, or tokens cannot be made as asked for.
    pub fn start(config: Config) -> Result<Self, StartError> {
        let server = Self::start_closed(config)?;
        server.open();
        Ok(server)
    }

    /// Like [`start`](Self::start), but serves only `root_socket` until [`open`](Self::open) is called, so that the
    /// embedding process can set up users first. Other clients can connect and wait.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub fn start_closed(config: Config) -> Result<Self, StartError> {
        let tokens = tokens::parse(&config.auth_token, config.auth_token_ttl)?;
        let limits = Limits {
            max_request_bytes: config.max_request_bytes,
            max_txn_ops: config.max_txn_ops,
            quota_bytes: config.quota_backend_bytes,
            notify_every: config.watch_progress_notify_interval,
        };
        let wal = WalOptions {
            segment_bytes: config.wal_segment_bytes,
            sync: !config.unsafe_no_fsync,
            ..WalOptions::default()
        };
        let metrics = Metrics::new();
        let given = tls::from_files(&config, &metrics)?;
        let peer_tls = peers::tls(&config, &metrics)?;
        let dialer = Dialer::new(config.replication.tls.as_ref()).map_err(StartError::PeerClient)?;
        let options = peers::options(&config);
        let is_forced = forced::is_due(&config);
        let election = options.election();
        let check = |state: &State| forced::prepare(&dialer, &config.data_dir, state);
        let setup =
            Setup { wal, limits, options, force_new_cluster: is_forced.then_some(&check), seed: rand::random() };
        new_member::check(&config)?;
        let mut is_new = false;
        let fresh = || {
            is_new = true;
            new_member::new_member(&config, &dialer)
        };
        let mut recovered = recover(Instant::now(), (Arc::new(RealFiles), &config.data_dir), setup, fresh)?;
        if is_forced {
            forced::note_done(&config.data_dir).map_err(|error| RecoverError::Disk(Box::new(error)))?;
        }
        let state = recovered.core.state();
        if config.replaced_stores.contains(&state.cluster) {
            return Err(StartError::Replaced { data_dir: config.data_dir, found: state.cluster });
        }
        let identity = Identity { cluster_id: state.cluster, member_id: state.member };
        if !state.members.has_list() {
            // etcd's way to restore, the same snapshot on every machine, would make a cluster of each.
            let Replication { initial_cluster, joins, force_new_cluster, .. } = &config.replication;
            if !joins && !force_new_cluster && initial_cluster.windows(2).any(|pair| pair[0].0 != pair[1].0) {
                return Err(StartError::Alone { data_dir: config.data_dir });
            }
            cluster_token::check(&config, state.cluster, &state.former_clusters)?;
        }
        let peer_listeners = peers::listen(&config, peer_tls.as_ref(), state.members.is_alone())?;
        let may_be_emptied_founder = is_new && !state.members.has_list() && !peer_listeners.is_empty();
        let tls = given.or(tls::self_signed(&config, &metrics)?);
        let bind = |urls: &[String]| -> Result<Vec<_>, _> {
            urls.iter().map(|url| Listener::bind(url, tls.as_ref())).collect()
        };
        let mut listeners = bind(&config.listen_client_urls)?;
        let urls: Vec<String> = listeners.iter().map(Listener::url).collect();
        let (opened, gate) = watch::channel(false);
        listeners = listeners.into_iter().map(|listener| listener.closed_until(gate.clone())).collect();
        if let Some(user) = &config.plain_user {
            listeners = listeners.into_iter().map(|listener| listener.with_user(user)).collect();
        }
        listeners.extend(bind(&config.listen_metrics_urls)?.into_iter().map(Listener::only_pages));
        listeners.extend(config.root_socket.as_deref().map(Listener::of_root).transpose()?);
        let client_urls = if config.advertise_client_urls.is_empty() { &urls } else { &config.advertise_client_urls };
        recovered.core.set_listeners(client_urls.clone(), !peer_listeners.is_empty());
        let member = Member {
            id: identity.member_id,
            name: config.name.clone(),
            peer_ur_ls: config.initial_advertise_peer_urls.clone(),
            client_ur_ls: client_urls.clone(),
            is_learner: false,
        };
        let tasks = Tasks::default();
        let mut shared = SharedState::with_metrics(member, config.max_request_bytes, metrics, tasks.clone());
        shared.data_dir = Some(config.data_dir.clone());
        let shared =
            Arc::new(shared.with_auth(tokens, Passwords::new(config.bcrypt_cost)).with_clients(config.clients.clone()));
        let segments = recovered.wal.needed_segments();
        let driver = Driver::new(recovered, config.auto_compaction.clone(), shared.clone());
        let handle = driver.handle();
        let scrubber = scrub::Scrubber::start(Arc::new(RealFiles), &config.data_dir, segments.clone(), handle.clone());
        let scrubber = scrubber.map_err(StartError::Thread)?;
        let files =
            lost_files::Watcher::start(&config.data_dir, segments, handle.clone()).map_err(StartError::Thread)?;
        let allowed_names = config.replication.tls.iter().flat_map(|tls| tls.allowed_common_names.clone()).collect();
        let peer_urls = config.initial_advertise_peer_urls.clone();
        let names_members = config.replication.tls.as_ref().is_some_and(crate::PeerTls::names_members);
        let data_dir = config.data_dir.clone();
        let options =
            transport::Options { identity, peer_urls, dialer, allowed_names, names_members, election, data_dir };
        let transport = (!peer_listeners.is_empty())
            .then(|| Transport::start(options, peer_listeners, handle.clone(), driver.inbox()));
        let transport = transport.transpose().map_err(StartError::Thread)?;
        let driver = std::thread::Builder::new()
            .name("store".to_owned())
            .spawn(move || {
                let ended = driver.run();
                if let Err(error) = &ended {
                    tracing::error!(error = error as &dyn std::error::Error, "the store stops");
                }
                ended
            })
            .map_err(StartError::Thread)?;
        let client = ClientContext::new(handle.clone(), shared.clone());
        let workers = Workers::new(tasks);
        let mut server = Self {
            opened,
            handle,
            driver: Some(driver),
            transport,
            election,
            workers,
            backups: None,
            _files: files,
            _scrubber: scrubber,
            urls,
            shared,
        };
        if may_be_emptied_founder {
            // Members that it has had call ten times in an election timeout. They must stop it before it acknowledges a write.
            std::thread::sleep(election / 4);
        }
        server.wait_for_leader()?;
        server.workers.start(config.workers.max(1), &client, listeners).map_err(StartError::Thread)?;
        if let Some(backups) = config.backups {
            let begun = Schedule::start(backups, server.handle.clone(), server.shared.metrics.backup_failed.clone());
            server.backups = Some(begun.map_err(StartError::Thread)?);
        }
        Ok(server)
    }

    /// Starts to serve all clients.
    pub fn open(&self) {
        self.opened.send_replace(true);
    }

    /// Returns a function that says which clients were refused since the start, in a few sentences.
    pub fn refusals(&self) -> impl Fn() -> Vec<String> + Send + Sync + use<> {
        let shared = Arc::clone(&self.shared);
        move || shared.refusals()
    }

    /// The URLs that the store listens on for clients.
    pub fn client_urls(&self) -> &[String] {
        &self.urls
    }

    /// Whether authentication is enabled (`etcdctl auth enable`).
    pub fn is_auth_enabled(&self) -> bool {
        self.handle.is_auth_enabled()
    }

    /// True when the store's thread ended by itself: the disk failed, the log holds an entry that cannot be applied, or
    /// the member was removed or has lost data.
    pub fn has_ended(&self) -> bool {
        self.driver.as_ref().is_none_or(JoinHandle::is_finished)
    }

    /// Stops the store. Everything acknowledged is on disk already. A leader lets another member lead first.
    ///
    /// # Errors
    /// The reason why the store had already ended before this call.
    pub fn stop(mut self) -> Result<(), Stopped> {
        let began = Instant::now();
        if !self.has_ended() && self.handle.hand_over() {
            while !self.handle.follows_a_leader() && began.elapsed() < self.election {
                std::thread::sleep(Duration::from_millis(1));
            }
        }
        self.end()
    }

    fn wait_for_leader(&mut self) -> Result<(), StartError> {
        let began = Instant::now();
        while !self.handle.has_started() || self.has_ended() {
            if self.has_ended() {
                return Err(self.end().err().map_or(StartError::NoLeader, StartError::Stopped));
            }
            if began.elapsed() > LEADS_WITHIN {
                return Err(StartError::NoLeader);
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok(())
    }

    fn end(&mut self) -> Result<(), Stopped> {
        self.handle.stop();
        let ended = match self.driver.take().map(JoinHandle::join) {
            Some(Ok(ended)) => ended,
            Some(Err(_)) => Err(Stopped::Panicked),
            None => Ok(()),
        };
        self.transport = None;
        self.workers.stop();
        self.backups = None;
        ended
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Callers that need the result use `stop`.
        let _ = self.end();
    }
}
