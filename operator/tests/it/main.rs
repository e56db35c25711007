//! Runs an operator with a store in memory and with a real etcd, and compares the keys that it writes, byte for byte.
#![expect(clippy::unwrap_used, reason = "a test may fail where it stands")]

mod garbage;
mod leadership;
mod pod_ranges;
#[expect(dead_code, reason = "kvstore's own suite uses all of it")]
#[path = "../../../kvstore/client/tests/it/server.rs"]
mod server;
mod service_addresses;
mod service_imports;
mod stock;
mod wiped_store;

use std::sync::Arc;
use std::time::Duration;

use kvstore::{Backend, Client, ClientOptions, Etcd, EtcdConfig, KeyValue, Range, fake::Fake};
use model::{ClusterId, ClusterIdLayout};
use operator::{Config, start};
use runtime::{Process, Readiness, Tasks};

const MANIFESTS: &str = r#"
apiVersion: v1
kind: Service
metadata:
  name: cart
  namespace: shop
  labels: {team: t1}
  annotations: {service.cilium.io/global: "true"}
spec:
  clusterIP: 10.96.7.7
  selector: {app: cart}
  ports:
  - {name: http, port: 80, targetPort: 8080, protocol: TCP}
---
apiVersion: v1
kind: Service
metadata: {name: local, namespace: shop}
spec:
  clusterIP: 10.96.7.8
  selector: {app: cart}
  ports:
  - {port: 80}
"#;

const CONFIG: &str = "cilium/cluster-config/east";
const HEARTBEAT: &str = "cilium/.heartbeat";
const SERVICE: &str = "cilium/state/services/v1/east/shop/cart";

/// The time between two rounds. Cilium's 15 minutes are long even on a paused clock.
const ROUND: Duration = Duration::from_secs(20);

struct Bench {
    store: Arc<dyn Backend>,
    folder: tempfile::TempDir,
    pools: Vec<ipam::ClusterPool>,
    remotes: Option<operator::Remotes>,
}

struct Operator {
    tasks: Tasks,
    tables: statedb::Database,
    readiness: Readiness,
}

impl Bench {
    async fn new(store: Arc<dyn Backend>) -> Self {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("shop.yaml"), MANIFESTS).unwrap();
        let bench = Self { store, folder, pools: Vec::new(), remotes: None };
        let labels = "k8s:app=cart;k8s:io.cilium.k8s.policy.cluster=east;k8s:io.kubernetes.pod.namespace=shop;";
        bench.put("cilium/state/identities/v1/id/131073", labels).await;
        let ip = r#"{"IP":"10.2.0.7","Mask":null,"HostIP":"192.0.2.1","ID":131073,"Key":0,"Metadata":"","K8sNamespace":"shop","K8sPodName":"cart-1"}"#;
        bench.put("cilium/state/ip/v1/default/10.2.0.7", ip).await;
        bench.put("cilium/state/nodes/v1/east/n", r#"{"Name":"n","Cluster":"east","ClusterID":2}"#).await;
        bench.put("cilium/state/services/v1/east/shop/stale", "{}").await;
        bench.put("cilium/state/services/v1/east-2/shop/other", "{}").await;
        bench
    }

    fn operator(&self, name: &str, id: u32) -> Operator {
        self.operator_with(name, id, |_| {})
    }

    fn operator_with(&self, name: &str, id: u32, change: impl FnOnce(&mut Config)) -> Operator {
        let process = Process::default();
        let mut config = Config {
            policy: Default::default(),
            defaults: model::Defaults::NEWEST,
            gateway: Default::default(),
            own: clustermesh::Own {
                name: "east".parse().unwrap(),
                id: ClusterId::try_new(id).unwrap(),
                layout: ClusterIdLayout::Max255,
            },
            lease_ttl: Duration::from_secs(900),
            pools: self.pools.clone(),
            displaced_pool: None,
            multi_pool: true,
            service_ranges: operator::ServiceRanges::default(),
            identity_gc: operator::Pace { interval: ROUND, ..operator::Pace::default() },
            nodes_gc_interval: ROUND,
            remotes: self.remotes.clone(),
            service_exports: self.remotes.is_some(),
            global_slices: false,
            certificates: Default::default(),
            global_by_default: true,
            applied_copy: None,
            snapshots: None,
            objects: k8s::Manifests { directory: Some(self.folder.path().to_owned()), copies: None }.into(),
            kubernetes: None,
            host: name.to_owned(),
            identity: name.to_owned(),
        };
        change(&mut config);
        let tables = start(&process, self.store.clone(), config);
        let Process { tasks, readiness, .. } = process;
        Operator { tasks, tables, readiness }
    }

    async fn put(&self, key: &str, value: &str) {
        self.store.put(key.to_owned().into(), value.to_owned().into(), None).await.unwrap();
    }

    async fn get(&self, key: &str) -> Option<KeyValue> {
        self.store.range(Range::key(key.to_owned())).await.unwrap().kvs.pop()
    }

    async fn until(&self, what: &str, condition: impl AsyncFn() -> bool) {
        for _ in 0..6000 {
            if condition().await {
                return;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        panic!("never happened: {what}");
    }

    async fn holds(&self, key: &str, value: &str) {
        let right = async || self.get(key).await.is_some_and(|kv| kv.value[..] == *value.as_bytes());
        self.until(&format!("{key} = {value}"), right).await;
    }
}

impl Operator {
    async fn stop(self) {
        self.tasks.stop(Duration::from_secs(1)).await;
    }
}

/// The value has the same fields as one that Cilium's own operator wrote: `state/wire/testdata/etcd-mode.txt`.
fn service(backends: &str) -> String {
    format!(
        r#"{{"cluster":"east","namespace":"shop","name":"cart","frontends":{{"10.96.7.7":{{"http":{{"Protocol":"TCP","Port":80}}}}}},"backends":{{{backends}}},"labels":{{"team":"t1"}},"selector":{{"app":"cart"}},"includeExternal":true,"shared":true,"clusterID":2}}"#
    )
}

const ONE: &str = r#""10.2.0.7":{"http":{"Protocol":"TCP","Port":8080}}"#;
const TWO: &str =
    r#""10.2.0.7":{"http":{"Protocol":"TCP","Port":8080}},"10.2.0.8":{"http":{"Protocol":"TCP","Port":8080}}"#;
const CLUSTER_CONFIG: &str = r#"{"id":2,"capabilities":{"maxConnectedClusters":255,"serviceExportsEnabled":false}}"#;

async fn story(bench: &Bench) {
    let operator = bench.operator("one", 2);
    bench.holds(CONFIG, CLUSTER_CONFIG).await;
    bench.holds(SERVICE, &service(ONE)).await;
    assert_eq!(bench.get(CONFIG).await.unwrap().lease, None);
    assert_eq!(bench.get(SERVICE).await.unwrap().lease, None);
    let heartbeat = bench.get(HEARTBEAT).await.unwrap();
    assert!(heartbeat.lease.is_some());
    let time: jiff::Timestamp = std::str::from_utf8(&heartbeat.value).unwrap().parse().unwrap();
    assert_eq!(heartbeat.value.len(), "2026-11-21T08:46:47Z".len(), "{time}");
    bench.until("it is ready", async || operator.readiness.waiting().is_empty()).await;
    let gone = async || bench.get("cilium/state/services/v1/east/shop/stale").await.is_none();
    bench.until("a stale key of ours is collected", gone).await;
    assert!(bench.get("cilium/state/services/v1/east-2/shop/other").await.is_some(), "another cluster's stays");
    assert!(bench.get("cilium/state/services/v1/east/shop/local").await.is_none(), "not global");

    bench.put("cilium/state/ip/v1/default/10.2.0.8", r#"{"IP":"10.2.0.8","ID":131073,"K8sNamespace":"shop"}"#).await;
    bench.holds(SERVICE, &service(TWO)).await;
    bench.store.delete(CONFIG.into()).await.unwrap();
    bench.holds(CONFIG, CLUSTER_CONFIG).await;
    bench.put(CONFIG, r#"{"id":9,"capabilities":{}}"#).await;
    bench.holds(CONFIG, CLUSTER_CONFIG).await;
    bench.store.delete(SERVICE.into()).await.unwrap();
    bench.holds(SERVICE, &service(TWO)).await;
    let namespace = bench.folder.path().join("namespace.yaml");
    let closed = "kind: Namespace\nmetadata: {name: shop, annotations: {clustermesh.cilium.io/global: \"false\"}}\n";
    std::fs::write(&namespace, format!("apiVersion: v1\n{closed}")).unwrap();
    bench.until("nobody hears of a namespace that is not global", async || bench.get(SERVICE).await.is_none()).await;
    std::fs::remove_file(namespace).unwrap();
    bench.holds(SERVICE, &service(TWO)).await;
    let unshared = MANIFESTS.replace(r#""true""#, r#""false""#);
    std::fs::write(bench.folder.path().join("shop.yaml"), unshared).unwrap();
    bench.until("unsharing removes the key", async || bench.get(SERVICE).await.is_none()).await;
    operator.stop().await;
}

#[tokio::test]
async fn keys_in_a_fake() {
    story(&Bench::new(Arc::new(Fake::new())).await).await;
}

#[tokio::test]
async fn keys_in_every_server() {
    for kind in server::kinds("keys_in_every_server") {
        let server = server::Server::start(kind).await;
        let etcd = Etcd::connect(&EtcdConfig::insecure(server.endpoint()), false).unwrap();
        let options = ClientOptions { qps: 0, request_timeout: Duration::from_secs(2), ..ClientOptions::default() };
        story(&Bench::new(Client::new(Arc::new(etcd), options)).await).await;
    }
}
