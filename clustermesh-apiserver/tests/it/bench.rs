//! An API server of cluster east in this process, and access to its keys.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use clustermesh::Own;
use clustermesh_apiserver::export::{ApiServer, Config, SourceConfig, StoreConfig};
use kvstore::{Backend, Client, ClientOptions, Etcd, EtcdConfig, fake::Fake};
use model::{ClusterId, ClusterIdLayout};
use runtime::{Process, Readiness, Tasks};

/// What Cilium 1.20.2 wrote for a cluster, as its API server and as its agents.
pub(crate) const APISERVER: &str = include_str!("../../../state/wire/testdata/apiserver-mode.txt");
pub(crate) const ETCD: &str = include_str!("../../../state/wire/testdata/etcd-mode.txt");

/// The time limit for everything that should happen immediately.
pub(crate) const SOON: Duration = Duration::from_secs(20);

pub(crate) type Keys = BTreeMap<String, Vec<u8>>;

pub(crate) struct Bench {
    pub(crate) tasks: Tasks,
    pub(crate) readiness: Readiness,
    pub(crate) server: ApiServer,
    /// A client of its store with root rights.
    pub(crate) root: Arc<dyn Backend>,
}

/// Keys and values of a dump.
pub(crate) fn dump(text: &str) -> Keys {
    let blocks = text.split("\n\n").filter_map(|block| {
        let field = |name: &str| block.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
        let value = field("value ").unwrap_or_default();
        let value = match value.strip_prefix("b64:") {
            Some(encoded) => base64::engine::general_purpose::STANDARD.decode(encoded).unwrap(),
            None => value.as_bytes().to_vec(),
        };
        Some((field("key ")?.to_owned(), value))
    });
    blocks.collect()
}

/// A store with these keys.
pub(crate) async fn store(keys: &Keys) -> Fake {
    let fake = Fake::new();
    for (key, value) in keys {
        fake.put(key.clone().into(), value.clone().into(), None).await.unwrap();
    }
    fake
}

/// Of cluster east, number 2, on free ports, with a plain listener.
pub(crate) fn config(source: SourceConfig, folder: &Path) -> Config {
    Config {
        own: Own { name: "east".parse().unwrap(), id: ClusterId::try_new(2).unwrap(), layout: ClusterIdLayout::Max255 },
        source,
        store: StoreConfig {
            urls: vec!["http://127.0.0.1:0".to_owned()],
            metrics_urls: Vec::new(),
            files: None,
            data_dir: None,
            state_dir: folder.join("state"),
        },
        insecure_allowed: false,
        lease_ttl: Duration::from_secs(900),
        users: None,
        health: "127.0.0.1:0".parse().unwrap(),
    }
}

pub(crate) fn kvstore(fake: &Fake) -> SourceConfig {
    let options = ClientOptions { qps: 0, ..ClientOptions::default() };
    SourceConfig::Kvstore { client: Client::new(Arc::new(fake.clone()), options), global_by_default: true }
}

// === impl Bench ===

impl Bench {
    pub(crate) async fn start(config: Config) -> Self {
        Self::try_start(config).await.unwrap_or_else(|error| panic!("{error}"))
    }

    /// Returns the error if it does not start.
    pub(crate) async fn try_start(config: Config) -> Result<Self, String> {
        let process = Process::default();
        let socket = config.store.state_dir.join("root.sock");
        let started = ApiServer::start(&process, config).await;
        let server = started.map_err(|error| format!("{error:#}"))?;
        let root = EtcdConfig::insecure(format!("unix://{}", socket.display()));
        let Process { tasks, readiness, .. } = process;
        Ok(Self { tasks, readiness, server, root: Arc::new(Etcd::connect(&root, false).unwrap()) })
    }

    pub(crate) async fn ready(self) -> Self {
        self.until("it is ready", async || self.readiness.waiting().is_empty()).await;
        self
    }

    pub(crate) async fn until(&self, what: &str, condition: impl AsyncFn() -> bool) {
        let waited = tokio::time::timeout(SOON, async {
            while !condition().await {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        });
        if waited.await.is_err() {
            panic!("never happened: {what}\n{}", self.page("/status").await);
        }
    }

    /// All keys of its store.
    pub(crate) async fn keys(&self) -> Keys {
        let found = kvstore::list(&*self.root, "", 0).await.unwrap().kvs;
        let text = |key: &[u8]| String::from_utf8(key.to_vec()).unwrap();
        found.into_iter().map(|kv| (text(&kv.key), kv.value.to_vec())).collect()
    }

    pub(crate) async fn holds(&self, key: &str, value: Option<&str>) {
        let right = async || self.keys().await.get(key).map(Vec::as_slice) == value.map(str::as_bytes);
        self.until(&format!("{key} = {value:?}"), right).await;
    }

    /// A client without TLS, as other clusters could use.
    pub(crate) fn reader(&self) -> Etcd {
        Etcd::connect(&EtcdConfig::insecure(self.server.urls()[0].clone()), true).unwrap()
    }

    /// The whole response to a request for a page, with its status line.
    pub(crate) async fn page(&self, path: &str) -> String {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        let mut stream = tokio::net::TcpStream::connect(self.server.health()).await.unwrap();
        let request = format!("GET {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut text = String::new();
        stream.read_to_string(&mut text).await.unwrap();
        text
    }

    pub(crate) async fn stop(self) {
        self.tasks.stop(Duration::from_secs(5)).await;
        self.server.stop().await.unwrap();
    }
}
