//! Members in this process, each with a directory and ports of its own.

use std::{
    sync::atomic::{AtomicU16, Ordering},
    time::{Duration, Instant},
};

use etcd_client::{Client, MemberAddOptions};
use kvstore_server::{Config, Server, StartError};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::server::{chain, get};

pub(super) struct Cluster {
    servers: Vec<Option<Server>>,
    pub(super) configs: Vec<Config>,
    folder: tempfile::TempDir,
}

/// Polls until there is a value.
pub(super) async fn eventually<T>(what: &str, mut look: impl AsyncFnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(found) = look().await {
            return found;
        }
        assert!(began.elapsed() < Duration::from_secs(30), "not in time: {what}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// A member keeps its ports while it is down, so they lie below those that the kernel hands out.
fn free_url() -> String {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let first = 10_000 + (std::process::id() % 100) as u16 * 200;
    let mut ports = std::iter::repeat_with(|| first + NEXT.fetch_add(1, Ordering::Relaxed));
    format!("http://127.0.0.1:{}", ports.find(|port| portpicker::is_free_tcp(*port)).unwrap())
}

impl Cluster {
    pub(super) fn found(count: usize, set: impl Fn(usize, &mut Config)) -> Self {
        let mut cluster = Self { servers: Vec::new(), configs: Vec::new(), folder: tempfile::tempdir().unwrap() };
        (0..count).for_each(|_| cluster.plan());
        for at in 0..count {
            cluster.configs[at].replication.initial_cluster = cluster.initial_cluster();
        }
        for at in 0..count {
            set(at, &mut cluster.configs[at]);
            cluster.start(at).unwrap();
        }
        cluster
    }

    /// The member must be down, as when the disk is put back.
    pub(super) fn copy_disk(&self, at: usize) {
        let paths = [&self.configs[at].data_dir, &self.folder.path().join("copy")];
        assert!(std::process::Command::new("cp").arg("-a").args(paths).status().unwrap().success());
    }

    pub(super) fn empty_disk(&self, at: usize) {
        std::fs::remove_dir_all(&self.configs[at].data_dir).unwrap();
    }

    pub(super) fn put_disk_back(&self, at: usize) {
        self.empty_disk(at);
        std::fs::rename(self.folder.path().join("copy"), &self.configs[at].data_dir).unwrap();
    }

    /// Adds a learner through the first member, and returns its place and ID. It does not run yet.
    pub(super) async fn add(&mut self) -> (usize, u64) {
        self.plan();
        let at = self.configs.len() - 1;
        self.configs[at].replication.initial_cluster = self.initial_cluster();
        self.configs[at].replication.joins = true;
        let (urls, learner) =
            (self.configs[at].initial_advertise_peer_urls.clone(), MemberAddOptions::new().with_is_learner());
        let id = self.client(0).await.member_add(urls, Some(learner)).await.unwrap().member().unwrap().id();
        (at, id)
    }

    /// Adds a member, and promotes it through itself.
    pub(super) async fn grow(&mut self) {
        let (at, id) = self.add().await;
        self.start(at).unwrap();
        let mut new = self.client(at).await;
        eventually("it is promoted", async || new.member_promote(id).await.ok()).await;
    }

    pub(super) fn start(&mut self, at: usize) -> Result<(), StartError> {
        self.servers[at] = Some(Server::start(self.configs[at].clone())?);
        Ok(())
    }

    /// Without handing the leadership over.
    pub(super) fn kill(&mut self, at: usize) {
        self.servers[at] = None;
    }

    /// Why it has ended by itself.
    pub(super) async fn ended(&mut self, at: usize) -> String {
        let server = self.servers[at].take().unwrap();
        eventually("it ends", async || server.has_ended().then_some(())).await;
        chain(&server.stop().unwrap_err())
    }

    pub(super) fn url(&self, at: usize) -> &str {
        &self.configs[at].listen_client_urls[0]
    }

    pub(super) async fn client(&self, at: usize) -> Client {
        Client::connect([self.url(at)], None).await.unwrap()
    }

    pub(super) async fn id(&self, at: usize) -> u64 {
        self.client(at).await.status().await.unwrap().header().unwrap().member_id()
    }

    pub(super) async fn cluster_id(&self, at: usize) -> u64 {
        self.client(at).await.status().await.unwrap().header().unwrap().cluster_id()
    }

    pub(super) async fn leader(&self) -> usize {
        let find = async || {
            for at in (0..self.servers.len()).filter(|at| self.servers[*at].is_some()) {
                if self.client(at).await.status().await.unwrap().leader() == self.id(at).await {
                    return Some(at);
                }
            }
            None
        };
        eventually("there is a leader", find).await
    }

    pub(super) async fn page(&self, at: usize, path: &str) -> String {
        get(&self.url(at)["http://".len()..], path).await
    }

    /// A request to the JSON gateway.
    pub(super) async fn post(&self, at: usize, path: &str, token: &str, body: &str) -> String {
        let mut stream = tokio::net::TcpStream::connect(&self.url(at)["http://".len()..]).await.unwrap();
        let token = if token.is_empty() { String::new() } else { format!("authorization: {token}\r\n") };
        let head = format!(
            "POST /v3/{path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n{token}content-length: {}",
            body.len()
        );
        stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await.unwrap();
        let mut text = String::new();
        stream.read_to_string(&mut text).await.unwrap();
        text
    }

    fn plan(&mut self) {
        let (name, peer_urls) = (format!("m{}", self.configs.len()), vec![free_url()]);
        let mut config = Config {
            data_dir: self.folder.path().join(&name),
            name,
            listen_client_urls: vec![free_url()],
            initial_advertise_peer_urls: peer_urls.clone(),
            wal_segment_bytes: 1 << 20,
            bcrypt_cost: 4,
            workers: 1,
            ..Config::default()
        };
        config.replication.listen_peer_urls = peer_urls;
        self.configs.push(config);
        self.servers.push(None);
    }

    fn initial_cluster(&self) -> Vec<(String, String)> {
        self.configs.iter().map(|config| (config.name.clone(), config.initial_advertise_peer_urls[0].clone())).collect()
    }
}
