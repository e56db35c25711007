//! Tests of whole mirrors, between stores in memory.

mod lies;
#[expect(dead_code, reason = "kvstore's own suite uses all of it")]
#[path = "../../../kvstore/client/tests/it/server.rs"]
mod server;

use std::collections::BTreeMap;
use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine};
use kvstore::fake::Fake;
use kvstore::{Client, ClientOptions, KEY_LEASE_TTL, Range};
use model::ClusterId;
use runtime::Readiness;

use super::*;

/// What Cilium 1.20.2 wrote for cluster east, and the copy that its own kvstoremesh made.
const SOURCE: &str = include_str!("../../../state/wire/testdata/apiserver-mode.txt");
const MIRROR: &str = include_str!("../../../state/wire/testdata/kvstoremesh-mirror.txt");

const SERVICE: &str = r#"{"cluster":"east","namespace":"ns","name":"s","shared":true,"clusterID":2}"#;

/// The mirror of cluster west, and the clusters in its directory.
struct Bench {
    folder: tempfile::TempDir,
    own: Fake,
    remotes: BTreeMap<String, Fake>,
}

/// One run of the kvstoremesh process.
struct Process {
    tasks: Tasks,
    readiness: Readiness,
    status: Status,
    cluster: ClusterStore,
}

impl Bench {
    async fn new(remotes: &[&str]) -> Self {
        let bench = Self {
            folder: tempfile::tempdir().unwrap(),
            own: Fake::new(),
            remotes: remotes.iter().map(|name| ((*name).to_owned(), Fake::new())).collect(),
        };
        for name in remotes {
            bench.add(name);
        }
        bench
    }

    fn add(&self, name: &str) {
        write(&self.folder.path().join(name), &format!("endpoints: [\"http://{name}:1\"]\n"));
    }

    fn remove(&self, name: &str) {
        std::fs::remove_file(self.folder.path().join(name)).unwrap();
    }

    fn run(&self) -> Process {
        self.run_with(|_| {})
    }

    fn run_with(&self, change: impl FnOnce(&mut Config)) -> Process {
        let remotes = self.remotes.clone();
        let connect: Connect = Arc::new(move |config| {
            let name = config.endpoints[0].trim_start_matches("http://").trim_end_matches(":1").to_owned();
            let client = unlimited(&remotes[&name]);
            Box::pin(async move { Ok(client.into()) })
        });
        let mut config = config(self.folder.path(), connect);
        change(&mut config);
        Process::start(unlimited(&self.own), config)
    }

    async fn put(&self, cluster: &str, key: &str, value: &str) {
        let store = &self.remotes[cluster];
        store.put(key.to_owned().into(), bytes(value), None).await.unwrap();
    }

    async fn delete(&self, cluster: &str, key: &str) {
        self.remotes[cluster].delete(key.to_owned().into()).await.unwrap();
    }

    /// Fills the store of a cluster in etcd mode with a node and `ips` addresses.
    async fn fill(&self, name: &str, id: u32, ips: u32) {
        let config = format!(r#"{{"id":{id},"capabilities":{{"maxConnectedClusters":255}}}}"#);
        self.put(name, &format!("cilium/cluster-config/{name}"), &config).await;
        self.put(name, &format!("cilium/state/nodes/v1/{name}/n1"), &node(name, id)).await;
        for n in 0..ips {
            self.put_ip(name, id, n).await;
        }
    }

    async fn put_ip(&self, name: &str, id: u32, n: u32) {
        let ip = format!("10.{id}.{}.{}", n >> 8, n & 255);
        let value = format!(r#"{{"IP":"{ip}","ID":{}}}"#, (id << 16) + 1);
        self.put(name, &format!("cilium/state/ip/v1/default/{ip}"), &value).await;
    }

    /// The keys of our own store below `cilium/`.
    async fn mirrored(&self, prefix: &str) -> BTreeMap<String, String> {
        held(&self.own, prefix).await
    }

    /// Lets time pass on all clocks, in steps that are shorter than the shortest lease.
    async fn pass(&self, time: Duration) {
        const STEP: Duration = Duration::from_secs(5);
        for _ in 0..time.as_secs() / STEP.as_secs() {
            self.own.advance(STEP);
            tokio::time::sleep(STEP).await;
        }
    }

    async fn count(&self, prefix: &str) -> usize {
        self.mirrored(prefix).await.len()
    }

    /// Waits until our own store has this many keys below a prefix.
    async fn until(&self, prefix: &str, count: usize) {
        for _ in 0..6000 {
            if self.count(prefix).await == count {
                return;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        panic!("not {count} keys below {prefix}: {:#?}", self.mirrored(prefix).await);
    }
}

impl Process {
    fn start(store: Arc<dyn Backend>, config: Config) -> Self {
        let (tasks, readiness) = (Tasks::default(), Readiness::default());
        let ready = readiness.condition("remote clusters");
        let (status, cluster) = start(&tasks, store, config, &Registry::new(), ready, |_| {});
        Self { tasks, readiness, status, cluster }
    }

    async fn ready(&self) {
        let ready = async {
            while !self.readiness.waiting().is_empty() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        let waited = tokio::time::timeout(Duration::from_secs(60), ready).await;
        assert!(waited.is_ok(), "not ready: {}", self.status.remote_clusters.snapshot().text());
    }

    async fn stop(self) {
        self.tasks.stop(Duration::from_secs(1)).await;
        assert!(self.cluster.give_back_locks().await);
    }
}

/// West is cluster 1.
fn config(directory: &Path, connect: Connect) -> Config {
    let id = ClusterId::try_new(1).unwrap();
    Config {
        own: Own { name: "west".parse().unwrap(), id, layout: ClusterIdLayout::Max255 },
        connect,
        directory: Some(directory.to_owned()),
        lease_ttl: KEY_LEASE_TTL,
        withdrawal: Withdrawal::default(),
        ready_timeouts: ReadyTimeouts { connected: Duration::from_secs(15), all: Duration::from_secs(600) },
        validate: true,
        trust: Trust::Declared,
        guards: Guards::default(),
        heartbeat: false,
        keep_removed: false,
    }
}

/// A node that declares no range.
fn node(cluster: &str, id: u32) -> String {
    format!(r#"{{"Name":"n1","Cluster":"{cluster}","ClusterID":{id}}}"#)
}

fn unlimited(fake: &Fake) -> Arc<Client> {
    Client::new(Arc::new(fake.clone()), ClientOptions { qps: 0, ..ClientOptions::default() })
}

async fn held(store: &Fake, prefix: &str) -> BTreeMap<String, String> {
    let encoded = |bytes: &[u8]| format!("{BINARY}{}", BASE64_STANDARD.encode(bytes));
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap_or_else(|_| encoded(bytes));
    let found = store.range(Range::prefix(format!("cilium/{prefix}"))).await.unwrap().kvs;
    found.iter().map(|kv| (text(&kv.key), text(&kv.value))).collect()
}

fn write(path: &Path, text: &str) {
    // Replace the file at once, as a kubelet does, so that nobody reads half of it.
    let temporary = path.with_file_name(".tmp");
    std::fs::write(&temporary, text).unwrap();
    std::fs::rename(temporary, path).unwrap();
}

/// How a value of a dump begins that is not text.
const BINARY: &str = "b64:";

fn bytes(value: &str) -> Bytes {
    value.strip_prefix(BINARY).map_or_else(|| value.into(), |text| BASE64_STANDARD.decode(text).unwrap()).into()
}

/// Keys and values of a dump.
fn dump(text: &str) -> BTreeMap<String, String> {
    let blocks = text.split("\n\n").filter_map(|block| {
        let field = |name: &str| block.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
        Some((field("key ")?.to_owned(), field("value ")?.to_owned()))
    });
    blocks.collect()
}

/// The source has canaries, endpoint slices and service exports. The second source is the copy of a stock mirror.
#[tokio::test(start_paused = true)]
async fn the_mirror_equals_the_stock_one_key_by_key_also_of_a_mirror() {
    for source in [SOURCE, MIRROR] {
        let bench = Bench::new(&["east"]).await;
        for (key, value) in dump(source) {
            bench.put("east", &key, &value).await;
        }
        let process = bench.run();
        process.ready().await;
        let lock = |key: &String| key.starts_with("cilium/kvstoremesh-lock/");
        let without_times = |keys: BTreeMap<String, String>| -> BTreeMap<String, String> {
            let value = |key: &str, value: String| if key.contains("/synced/") { String::new() } else { value };
            keys.into_iter().filter(|(key, _)| !lock(key)).map(|(key, was)| (key.clone(), value(&key, was))).collect()
        };
        let (found, wanted) = (without_times(bench.mirrored("").await), without_times(dump(MIRROR)));
        assert!(wanted.len() > 40, "{}", wanted.len());
        assert_eq!(found, wanted);
        let all = bench.own.range(Range::prefix("cilium/")).await.unwrap().kvs;
        assert!(all.iter().all(|kv| kv.lease.is_some()), "every key is on a lease");
        let status = process.status.clusters();
        assert!(status[0].ready && status[0].num_endpoints == 15 && status[0].num_service_exports == 2, "{status:?}");
        process.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn outages_and_restarts_remove_nothing_and_a_delete_does() {
    let bench = Bench::new(&["east"]).await;
    bench.fill("east", 2, 300).await;
    let process = bench.run();
    process.ready().await;
    assert_eq!(bench.count("cache/").await, 301);
    assert_eq!(bench.count("synced/east/").await, 6, "also of what east does not export");

    bench.remotes["east"].set_unavailable(true);
    tokio::time::sleep(Duration::from_secs(3600)).await;
    assert_eq!(bench.count("cache/").await, 301);
    assert!(!process.status.clusters()[0].connected);
    let before = bench.own.requests().len();
    bench.remotes["east"].set_unavailable(false);
    bench.delete("east", "cilium/state/ip/v1/default/10.2.0.7").await;
    bench.until("cache/", 300).await;
    let writes = bench.own.requests().split_off(before);
    let writes = writes.iter().filter(|request| request.starts_with("transaction")).count();
    assert_eq!(writes, 1, "a reconnect costs what has changed");

    process.stop().await;
    bench.delete("east", "cilium/state/ip/v1/default/10.2.0.8").await;
    let process = bench.run();
    process.ready().await;
    assert_eq!(bench.count("cache/").await, 300, "a restart deletes nothing");
    bench.pass(Duration::from_secs(40)).await;
    assert_eq!(bench.count("cache/").await, 299, "cilium#24740: what was deleted meanwhile stays");
    assert!(process.status.clusters()[0].ready);
    process.stop().await;

    bench.delete("east", "cilium/state/nodes/v1/east/n1").await;
    bench.delete("east", "cilium/state/ip/v1/default/10.2.0.9").await;
    let process = bench.run();
    process.ready().await;
    bench.pass(KEY_LEASE_TTL / 2).await;
    assert_eq!(bench.count("cache/").await, 299, "a store that lacks a node may have been wiped");
    bench.pass(KEY_LEASE_TTL / 2 + Duration::from_secs(10)).await;
    assert_eq!(bench.count("cache/").await, 297, "what was not written again went with its lease");
    process.stop().await;
}

/// A store in etcd mode lost its data and comes back half filled. Stock mirrors then delete the other half.
#[tokio::test(start_paused = true)]
async fn a_source_that_was_wiped_deletes_what_is_proven_gone() {
    let bench = Bench::new(&["east"]).await;
    bench.fill("east", 2, 50).await;
    let process = bench.run();
    process.ready().await;
    bench.remotes["east"].wipe(true);
    bench.fill("east", 2, 20).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(bench.count("cache/ip/").await, 50);
    let alarms = || process.status.database.text("alarms").unwrap();
    assert!(alarms().contains("the store of east was restored or replaced: 30 keys"), "{}", alarms());
    // Wait until the nodes are back and the addresses have not changed for a while.
    bench.until("cache/ip/", 20).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(!alarms().contains("east"), "{}", alarms());
    process.stop().await;
}

/// An API server says that it is complete, but has only its nodes. Once, a single service
/// was deleted after ten seconds.
#[tokio::test(start_paused = true)]
async fn an_api_server_that_lost_its_keys_is_believed_after_half_a_minute() {
    let bench = Bench::new(&["east"]).await;
    let config = r#"{"id":2,"capabilities":{"syncedCanaries":true,"maxConnectedClusters":255}}"#;
    let complete = async || {
        bench.put("east", "cilium/state/nodes/v1/east/n1", &node("east", 2)).await;
        for resource in ["nodes", "services", "ip", "identities"] {
            bench.put("east", &format!("cilium/synced/east/cilium/state/{resource}/v1"), "now").await;
        }
        bench.put("east", "cilium/cluster-config/east", config).await;
    };
    bench.put("east", "cilium/state/services/v1/east/ns/s", SERVICE).await;
    complete().await;
    let process = bench.run();
    process.ready().await;
    bench.remotes["east"].wipe(true);
    complete().await;
    tokio::time::sleep(Duration::from_secs(29)).await;
    assert_eq!(bench.count("cache/services/").await, 1);
    tokio::time::sleep(Duration::from_secs(20)).await;
    assert_eq!(bench.count("cache/services/").await, 0);
    process.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_removed_cluster_goes_after_a_grace_and_one_that_returns_stays() {
    let bench = Bench::new(&["east", "north"]).await;
    bench.fill("east", 2, 20).await;
    bench.fill("north", 3, 20).await;
    let process = bench.run();
    process.ready().await;
    bench.remove("east");
    bench.until("cluster-config/east", 0).await;
    tokio::time::sleep(Duration::from_secs(100)).await;
    assert_eq!((bench.count("cache/ip/v1/east/").await, bench.count("synced/east/").await), (20, 6));
    bench.add("east");
    bench.until("cluster-config/east", 1).await;
    // The old leases are abandoned, and no key is on them: no key is deleted, not even for a moment.
    tokio::time::sleep(Duration::from_secs(1)).await;
    let all = async || bench.own.range(Range::prefix("cilium/cache/ip/v1/east/")).await.unwrap().kvs;
    let before = all().await;
    bench.pass(2 * KEY_LEASE_TTL).await;
    assert_eq!(all().await, before);
    assert_eq!((bench.count("cache/ip/v1/east/").await, bench.count("synced/east/").await), (20, 6));

    bench.remove("east");
    bench.until("cluster-config/east", 0).await;
    tokio::time::sleep(Duration::from_secs(170)).await;
    assert_eq!(bench.count("cache/ip/v1/east/").await, 20);
    tokio::time::sleep(Duration::from_secs(15)).await;
    assert_eq!((bench.count("cache/ip/v1/east/").await, bench.count("synced/east/").await), (0, 0));
    assert_eq!(bench.count("cache/ip/v1/north/").await, 20);
    bench.add("east");
    bench.until("cache/ip/v1/east/", 20).await;
    process.stop().await;
}

#[tokio::test(start_paused = true)]
async fn one_mirror_writes_and_the_other_stands_by_until_it_is_gone() {
    let bench = Bench::new(&["east"]).await;
    bench.fill("east", 2, 20).await;
    let first = bench.run();
    first.ready().await;
    let second = bench.run();
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert!(!second.readiness.waiting().is_empty());
    second.ready().await;
    assert!(second.status.clusters().is_empty(), "it reads nothing");
    // End the lock of the first mirror from outside: it must stop writing.
    let held = bench.own.range(Range::prefix("cilium/kvstoremesh-lock/")).await.unwrap().kvs;
    let oldest = held.iter().min_by_key(|kv| kv.create_revision).unwrap();
    bench.own.lease_revoke(oldest.lease.unwrap()).await.unwrap();
    bench.put_ip("east", 2, 77).await;
    bench.until("cache/ip/", 21).await;
    assert!(second.status.clusters()[0].ready);
    // The first mirror stands by, and writes again when it gets the lock.
    assert!(second.cluster.give_back_locks().await);
    second.stop().await;
    bench.put_ip("east", 2, 78).await;
    bench.until("cache/ip/", 22).await;
    first.stop().await;
}

async fn revoked(withdrawal: Withdrawal, lose: fn(&Fake, bool), kept: u64, gone: u64) {
    let bench = Bench::new(&["east"]).await;
    bench.fill("east", 2, 20).await;
    bench.put("east", "cilium/state/services/v1/east/ns/s", SERVICE).await;
    let process = bench.run_with(|config| config.withdrawal = withdrawal);
    process.ready().await;
    assert_eq!(bench.count("cache/services/").await, 1);
    lose(&bench.remotes["east"], true);
    tokio::time::sleep(Duration::from_secs(kept)).await;
    assert_eq!(bench.count("cache/services/").await, 1, "{withdrawal:?} after {kept} s");
    tokio::time::sleep(Duration::from_secs(gone - kept)).await;
    assert_eq!(bench.count("cache/services/").await, 0, "{withdrawal:?} after {gone} s");
    assert_eq!((bench.count("cache/ip/").await, bench.count("synced/").await), (20, 6));
    lose(&bench.remotes["east"], false);
    bench.until("cache/services/", 1).await;
    process.stop().await;
}

#[tokio::test(start_paused = true)]
async fn services_of_a_lost_cluster_are_revoked_when_asked_for() {
    let secs = Duration::from_secs;
    // The time counts from the last answer of the store, a few seconds before the outage began.
    revoked(Withdrawal { cache_ttl: secs(60), ..Withdrawal::default() }, Fake::set_unavailable, 120, 190).await;
    let silent = |fake: &Fake, silent| fake.set_delay(if silent { Duration::from_secs(3600) } else { Duration::ZERO });
    revoked(Withdrawal { failover_after: secs(30), ..Withdrawal::default() }, silent, 23, 33).await;
}

#[tokio::test(start_paused = true)]
async fn what_our_store_has_lost_is_written_again() {
    let bench = Bench::new(&["east"]).await;
    bench.fill("east", 2, 300).await;
    let process = bench.run();
    process.ready().await;
    // Delete keys by which readers find the cluster, and end a lease early.
    bench.own.delete("cilium/synced/east/cilium/cache/ip/v1".into()).await.unwrap();
    bench.until("synced/", 6).await;
    bench.own.delete("cilium/cluster-config/east".into()).await.unwrap();
    bench.until("cluster-config/", 1).await;
    let lease = bench.own.range(Range::prefix("cilium/cache/ip/")).await.unwrap().kvs[0].lease.unwrap();
    bench.own.lease_revoke(lease).await.unwrap();
    bench.until("cache/", 301).await;
    process.stop().await;
}

#[tokio::test(start_paused = true)]
async fn another_cluster_of_the_same_name_replaces_the_first() {
    let bench = Bench::new(&["east"]).await;
    bench.fill("east", 2, 20).await;
    let process = bench.run();
    process.ready().await;
    bench.remotes["east"].wipe(false);
    bench.fill("east", 5, 10).await;
    bench.until("cache/ip/v1/east/10.5.", 10).await;
    assert_eq!(bench.count("cache/ip/").await, 10);
    assert!(bench.mirrored("cluster-config/").await["cilium/cluster-config/east"].contains("\"id\":5"));
    process.stop().await;
}

/// Each cluster has its own queue and at most one transaction in flight, so our store serves all clusters in turn.
#[tokio::test(start_paused = true)]
async fn a_remote_in_a_storm_does_not_delay_another() {
    let bench = Bench::new(&["east", "north"]).await;
    bench.fill("east", 2, 20).await;
    bench.fill("north", 3, 20).await;
    let process = bench.run();
    process.ready().await;
    bench.own.set_delay(Duration::from_millis(2));
    let mut lags = Vec::new();
    for round in 0..50 {
        for n in 0..500 {
            let ip = format!("10.2.{}.{}", 1 + (n >> 8), n & 255);
            let value = format!(r#"{{"IP":"{ip}","ID":131073,"K8sPodName":"{round}"}}"#);
            bench.put("east", &format!("cilium/state/ip/v1/default/{ip}"), &value).await;
        }
        bench.put_ip("north", 3, 100 + round).await;
        let start = tokio::time::Instant::now();
        while bench.count("cache/ip/v1/north/").await < 21 + round as usize {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        lags.push(start.elapsed());
    }
    lags.sort();
    assert!(lags[49] < Duration::from_millis(20), "{lags:?}");
    process.stop().await;
}

#[tokio::test]
async fn either_store_may_be_killed_on_every_server() {
    for kind in server::kinds("either_store_may_be_killed_on_every_server") {
        let (mut east, mut west) = (server::Server::start(kind).await, server::Server::start(kind).await);
        let (source, own) = (east.client().await, west.client().await);
        let put = async |key: &str, value: &str| {
            let done = source.put(key.to_owned().into(), bytes(value), None).await;
            done.unwrap();
        };
        for (key, value) in dump(SOURCE) {
            put(&key, &value).await;
        }
        let folder = tempfile::tempdir().unwrap();
        write(&folder.path().join("east"), &format!("endpoints: [\"{}\"]\n", east.endpoint()));
        let connect = clustermesh::etcd_connector(kvstore::Options::parse("etcd.qps=0").unwrap());
        let client = connect(kvstore::EtcdConfig::insecure(west.endpoint())).await.unwrap();
        let process = Process::start(client.client, config(folder.path(), connect));
        process.ready().await;
        let until = async |name: &str, count: usize| {
            for _ in 0..600 {
                let found = own.range(Range::prefix(format!("cilium/cache/ip/v1/east/{name}"))).await;
                if found.is_ok_and(|found| found.kvs.len() == count) {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            panic!("on {kind:?} there are not {count} addresses {name}");
        };
        until("", 15).await;
        east.kill();
        tokio::time::sleep(Duration::from_secs(1)).await;
        until("", 15).await;
        east.run().await;
        put("cilium/state/ip/v1/default/10.2.0.99", r#"{"IP":"10.2.0.99","ID":138054}"#).await;
        until("10.2.0.99", 1).await;
        west.kill();
        put("cilium/state/ip/v1/default/10.2.0.98", r#"{"IP":"10.2.0.98","ID":138054}"#).await;
        source.delete("cilium/state/ip/v1/default/10.2.0.10".into()).await.unwrap();
        west.run().await;
        until("10.2.0.98", 1).await;
        until("10.2.0.10", 0).await;
        until("", 16).await;
        process.stop().await;
    }
}
