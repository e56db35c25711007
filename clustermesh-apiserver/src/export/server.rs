//! Starts the store that other clusters read, and the tasks that fill it.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use clustermesh::Own;
use kvstore::Client;
use prometheus::{GaugeVec, Opts};
use reflector::{ClusterStore, Freshness, Metrics, Reports};
use runtime::{Process, Tasks};
use statedb::reconciler::{Handle, Options};
use statedb::{Database, Reader, Writer};
use tables::{Alarm, Export, Rejected};
use wire::{Source, cluster_config, heartbeat, synced};

use super::manifests::{self, Manifests};
use super::status::{Origin, Status};
use super::store::{Store, StoreConfig};
use super::{canaries, health, listeners, source, users};

/// How often every key in the store is compared with the exports. Only this process and clients with root rights can
/// write to the store, so this repairs manual changes only.
const RESYNC: Duration = Duration::from_secs(1800);

/// The configuration of an API server.
pub struct Config {
    /// The cluster whose state is exported.
    pub own: Own,
    /// Where the cluster's state comes from.
    pub source: SourceConfig,
    /// The store that other clusters read.
    pub store: StoreConfig,
    /// Whether clients on other machines may connect without TLS.
    pub insecure_allowed: bool,
    /// The TTL of the leases on exported keys: how long the keys outlive this process.
    pub lease_ttl: Duration,
    /// A file with additional users of the store.
    pub users: Option<PathBuf>,
    /// The address that serves `/readyz`.
    pub health: SocketAddr,
}

/// Where the cluster's state comes from.
pub enum SourceConfig {
    /// The cluster's own store.
    Kvstore {
        /// The connection to it.
        client: Arc<Client>,
        /// Whether namespaces are global as long as the operator has not said which are.
        global_by_default: bool,
    },
    /// Kubernetes objects in a directory.
    Manifests(Manifests),
}

/// A running API server. The tasks that fill its store belong to the process.
pub struct ApiServer {
    store: Store,
    health: SocketAddr,
    alarms: Writer<Alarm>,
}

// === impl ApiServer ===

impl ApiServer {
    /// Starts the store and the tasks that fill it.
    ///
    /// # Errors
    ///
    /// When a listener would be insecure, or the store cannot be started as configured.
    pub async fn start(process: &Process, config: Config) -> Result<Self> {
        let Process { tasks, readiness, registry } = process;
        let Config { own, source, .. } = config;
        let listeners = listeners::check(&config.store.urls, config.store.files.as_ref(), config.insecure_allowed)?;
        let own_pki = config.store.files.clone().and_then(|files| Some((files.pki?, (files.cert, files.key))));
        if let Some((pki, files)) = &own_pki {
            // The store does not start with a certificate that has expired while the host was off.
            pki.renew_server_certificate(files).context("--mesh-pki-dir")?;
        }
        let store = Store::start(config.store, &own.name).await?;
        reflector::observe_store(&store.client, "cilium_clustermesh_apiserver", registry);

        let database = Database::default();
        let (exports, export_reader) = database.table::<Export>();
        let (rejected, rejected_reader) = database.table::<Rejected>();
        let (alarms, alarm_reader) = database.table::<Alarm>();
        let reports = Reports {
            rejected,
            alarms: alarms.clone(),
            metrics: Metrics::new(registry),
            freshness: Freshness::default(),
        };
        let freshness = reports.freshness.clone();
        let cluster = own.of_store(config.lease_ttl);
        let origin = match source {
            SourceConfig::Manifests(manifests) => {
                let origin = Origin::Manifests(manifests.directory.clone());
                manifests::start(tasks, manifests, own.clone(), &database, exports.clone(), alarms.clone());
                origin
            }
            SourceConfig::Kvstore { client: source, global_by_default } => {
                let inputs = source::Inputs {
                    store: Arc::clone(&source),
                    cluster: ClusterStore::open(tasks, Arc::clone(&source) as _, cluster.clone(), &reports),
                    own: own.clone(),
                    exports: exports.clone(),
                    global_by_default,
                    ready: readiness.condition("the cluster's configuration in its store"),
                };
                source::start(tasks, inputs);
                if let Some((pki, files)) = own_pki {
                    let upkeep = peering::Upkeep {
                        pki,
                        own: own.name.clone(),
                        store: Arc::clone(&source) as _,
                        url: store.urls().first().cloned().unwrap_or_default(),
                        alarms: alarms.clone(),
                    };
                    upkeep.start(tasks, files);
                }
                Origin::Kvstore(source)
            }
        };

        let handle = Handle::new(Options { resync: RESYNC, ..Options::default() });
        let shown = ClusterStore::open(tasks, Arc::clone(&store.client) as _, cluster, &reports);
        write(tasks, &shown, export_reader.clone(), handle.clone());
        tasks.spawn("heartbeat", canaries::beat(exports.clone()));
        let promised = readiness.condition("every key and its canary");
        let promise = canaries::promise(exports, handle.clone(), own.name.clone());
        let bootstrap = Opts::new("cilium_clustermesh_apiserver_bootstrap_seconds", "Seconds until all was exported");
        let bootstrap = runtime::metrics::register(registry, GaugeVec::new(bootstrap, &["source_cluster"])?);
        let (cluster, started) = (own.name.clone(), runtime::now());
        tasks.spawn_finite("canaries", async move {
            promise.await;
            bootstrap.with_label_values(&[cluster.as_str()]).set(started.elapsed().as_secs_f64());
            promised.ready();
        });
        if let Some(path) = config.users {
            tasks.spawn("users", users::follow(path, own.name.clone(), store.root.clone(), alarms.clone()));
        }
        let listeners = store.urls().iter().cloned().zip(listeners).map(|(url, (_, exposure))| (url, exposure));
        let status = Status {
            own,
            listeners: listeners.collect(),
            origin,
            freshness,
            readiness: readiness.clone(),
            exports: export_reader,
            writer: handle,
            rejected: rejected_reader,
            refusals: store.refusals(),
            alarms: alarm_reader,
        };
        registry.register(Box::new(status.clone())).context("register the metrics")?;
        let health = health::serve(tasks, config.health, status).await?;
        Ok(Self { store, health, alarms })
    }

    /// The URLs at which other clusters connect.
    pub fn urls(&self) -> &[String] {
        self.store.urls()
    }

    /// A client of the store with root rights.
    pub(crate) fn store(&self) -> &Arc<Client> {
        &self.store.client
    }

    /// The alarms that `/status` shows.
    pub(crate) fn alarms(&self) -> &Writer<Alarm> {
        &self.alarms
    }

    /// The address that serves `/readyz`.
    pub fn health(&self) -> SocketAddr {
        self.health
    }

    /// Returns if the store stops by itself.
    pub async fn ended(&self) {
        self.store.ended().await;
    }

    /// Stops the store. Call it after the tasks have ended.
    ///
    /// # Errors
    ///
    /// When the store had already stopped by itself: the reason.
    pub async fn stop(self) -> Result<()> {
        self.store.stop().await
    }
}

/// Starts the tasks that keep the store equal to the exports.
fn write(tasks: &Tasks, store: &ClusterStore, exports: Reader<Export>, handle: Handle<Export>) {
    let cluster = &store.cluster().name;
    // Not listed are the keys that kvstoremesh writes to this store: mirrored clusters and its lock.
    let owned = vec![format!("{}/", Source::State.root()), synced::prefix(cluster)];
    let exporter = store.exporter(exports, owned);
    for own in [heartbeat::KEY.to_owned(), cluster_config::key(cluster), synced::prefix(cluster)] {
        tasks.spawn("own-keys", exporter.clone().follow_own(own));
    }
    tasks.spawn("exports", exporter.run(handle));
}
