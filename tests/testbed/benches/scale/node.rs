//! A simulated node: the agent's client, leases, check of the quorum, exporter and list-watch, without its tables and kernel.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use anyhow::Result;
use kvstore::{Client, ClientOptions, Etcd, EtcdConfig, Event, Following, KEY_LEASE_TTL, Op, Quorum, Txn};
use model::ClusterIdLayout;
use reflector::{Cluster, ClusterStore, Exporter, Freshness, Metrics, Reports};
use runtime::Tasks;
use statedb::{Reader, Writer, reconciler};
use tables::Export;

use crate::content::{self, NODES, Pod};
use crate::progress::Progress;
use crate::tap::{Seen, Tap};

pub(crate) struct Node {
    number: u32,
    pub(crate) exports: Writer<Export>,
    agent: Agent,
    watches: Option<(Running, Arc<Seen>)>,
}

/// What all nodes have in common.
pub(crate) struct Shared {
    pub(crate) endpoints: Vec<String>,
    pub(crate) progress: Arc<Progress>,
    reports: Reports,
}

/// What is new after a restart.
struct Agent {
    client: Arc<Client>,
    exporter: Exporter,
    written: reconciler::Handle<Export>,
    is_registered: Arc<AtomicBool>,
    _running: Running,
}

/// Tasks that end when this is dropped.
#[derive(Default)]
struct Running(Tasks);

impl Shared {
    pub(crate) fn new(endpoints: Vec<String>) -> Self {
        let (rejected, alarms) = (statedb::table().0, statedb::table().0);
        let reports = Reports { rejected, alarms, metrics: Metrics::unregistered(), freshness: Freshness::default() };
        Self { endpoints, progress: Arc::new(Progress::new()), reports }
    }
}

impl Node {
    pub(crate) fn start(number: u32, shared: &Shared) -> Result<Self> {
        let (exports, _) = statedb::table();
        exports.write(|txn| {
            for row in content::keys(number) {
                txn.upsert(row);
            }
        });
        Ok(Self { number, agent: Agent::start(number, &exports, shared, false)?, exports, watches: None })
    }

    pub(crate) fn restart(&mut self, shared: &Shared) -> Result<()> {
        self.agent = Agent::start(self.number, &self.exports, shared, true)?;
        if let Some((_, seen)) = self.watches.take() {
            self.watch(seen.is_light, shared);
        }
        Ok(())
    }

    /// Whether it has written its keys since it started.
    pub(crate) fn has_written(&self) -> bool {
        let status = self.agent.written.status(&content::node_key(self.number).into());
        status.is_some_and(|status| status.revision > 0 && status.failures == 0)
            && self.agent.is_registered.load(Relaxed)
    }

    /// Follows what an agent follows. See [`crate::tap`] for light nodes.
    pub(crate) fn watch(&mut self, is_light: bool, shared: &Shared) {
        let progress = Arc::clone(&shared.progress);
        let seen = Arc::new(Seen { progress, is_light, open_watches: 0.into(), newest: 0.into() });
        let tap = Arc::new(Tap { client: Arc::clone(&self.agent.client), seen: Arc::clone(&seen) });
        let running = Running::default();
        for prefix in content::prefixes() {
            let following = Following::new(Arc::clone(&tap) as _, prefix);
            running.0.spawn(
                "follow",
                follow(following, self.agent.exporter.clone(), (!is_light).then(|| Arc::clone(&shared.progress))),
            );
        }
        self.watches = Some((running, seen));
    }

    /// Whether its lists are done and it has seen this pod or a later one; or else it does not watch.
    pub(crate) fn has_seen(&self, turn: u32) -> bool {
        let is_current = |seen: &Seen| seen.open_watches.load(Relaxed) == 4 && seen.newest.load(Relaxed) >= turn;
        self.watches.as_ref().is_none_or(|(_, seen)| is_current(seen))
    }
}

impl Agent {
    fn start(number: u32, exports: &Writer<Export>, shared: &Shared, is_restart: bool) -> Result<Self> {
        let mut endpoints = shared.endpoints.clone();
        endpoints.rotate_left(number as usize % shared.endpoints.len());
        let config = EtcdConfig { endpoints, ..EtcdConfig::insecure(String::new()) };
        let client = Client::new(Arc::new(Etcd::connect(&config, false)?), ClientOptions::default());
        let (name, id) = content::cluster();
        let cluster =
            Cluster { name, id, layout: ClusterIdLayout::Max255, lease_ttl: KEY_LEASE_TTL, keys_per_lease: None };
        let running = Running::default();
        let tasks = &running.0;
        let store = ClusterStore::open(tasks, Arc::clone(&client) as _, cluster, &shared.reports);
        let registration = content::registration(number);
        store.leases.inherit_from(registration.key.to_string().into(), registration.value.to_vec().into());
        let is_registered = Arc::new(AtomicBool::new(!is_restart));
        if is_restart {
            tasks.spawn_finite("register", register(store.clone(), exports.reader(), Arc::clone(&is_registered)));
        }
        let path = || wire::lock::quorum_check_path(rand::random());
        tasks.spawn("quorum", Arc::new(Quorum::default()).run(Arc::clone(&store.locks), path, || NODES as usize));
        let exporter = store.exporter(exports.reader(), Vec::new());
        let written = Exporter::handle();
        tasks.spawn("export", exporter.clone().run(written.clone()));
        // Also in a node that watches nothing else, to learn that the store was replaced.
        let heartbeat = Following::new(Arc::clone(&client) as _, wire::heartbeat::KEY);
        tasks.spawn("heartbeat", follow(heartbeat, exporter.clone(), None));
        let mut registration = Following::new(Arc::clone(&client) as _, registration.key.to_string());
        tasks.spawn("registration", async move {
            loop {
                registration.next().await;
            }
        });
        Ok(Self { client, exporter, written, is_registered, _running: running })
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.0.stopping().cancel();
    }
}

/// A real agent writes its registration and the uses of its identities at each start, although they have not changed.
async fn register(store: ClusterStore, exports: Reader<Export>, is_done: Arc<AtomicBool>) {
    for prefix in ["causeway/".to_owned(), wire::identity::value_prefix_all()] {
        while put_again(&store, &exports, &prefix).await.is_err() {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }
    is_done.store(true, Relaxed);
}

async fn put_again(store: &ClusterStore, exports: &Reader<Export>, prefix: &str) -> Result<()> {
    let rows: Vec<_> = exports.snapshot().iter().filter(|row| row.key.starts_with(prefix)).cloned().collect();
    let mut puts = Vec::new();
    for row in rows {
        let lease = store.leases.lease_for(&row.key.to_string().into()).await?;
        puts.push(Op::put(row.key.to_string(), row.value.to_vec(), Some(lease)));
    }
    store.backend.txn(Txn::when([]).then(puts)).await?;
    Ok(())
}

/// With `progress`, deletes of nodes, identities and pods that run are counted.
async fn follow(mut following: Following, exporter: Exporter, progress: Option<Arc<Progress>>) {
    loop {
        for event in following.next().await {
            match (event, &progress) {
                (Event::StoreUnknown, _) => exporter.handle_store_unknown(),
                (Event::Deleted { key, .. }, Some(progress)) if !key.starts_with(content::IPS.as_bytes()) => {
                    progress.wrong_deletes.fetch_add(1, Relaxed);
                }
                (Event::Deleted { key, .. }, Some(progress)) => {
                    Pod::of_key(&key).into_iter().for_each(|pod| progress.missed(pod));
                }
                _ => {}
            }
        }
    }
}
