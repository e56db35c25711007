//! A remote cluster that is a mock store, and the entries that it writes.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::runtime::Handle;
use tokio::task::JoinSet;

use super::mock_store::MockStore;

pub(super) const IPS: &str = "cilium/state/ip/v1/default/";
pub(super) const CLUSTER: &str = "k8s:io.cilium.k8s.policy.cluster";

/// A key and its value.
pub(super) type Entry = (String, Bytes);

/// A cluster with one node, which has the ranges 10.NET.0.0/16 and fd30:NET::/64.
#[derive(Clone)]
pub(super) struct Remote {
    pub(super) name: String,
    pub(super) id: u32,
    pub(super) address: SocketAddr,
    pub(super) store: MockStore,
    pub(super) runtime: Handle,
    pub(super) writers: Arc<Mutex<JoinSet<()>>>,
}

impl Remote {
    /// Writes what an API server of an honest cluster has.
    pub(super) fn fill(&self) {
        let canary = |kind| (format!("cilium/synced/{}/cilium/state/{kind}/v1", self.name), "now".into());
        ["nodes", "services", "ip", "identities", "endpointslices"].map(canary).iter().for_each(|it| self.put(it));
        self.put(&self.config(&self.name, self.id, json!({})));
        self.put(&self.node("n1", &self.host(), &format!("{}/16", self.pod(0))));
        self.put(&self.identity(self.number(), &self.labels("honest")));
        self.put(&self.ip(&self.pod(10), self.number(), &self.host()));
    }

    pub(super) fn put(&self, (key, value): &Entry) {
        self.store.write(key, Some(value.clone()));
    }

    /// Calls `write` with 0, 1, 2 and so on at this rate, until [`rest`](Self::rest). Returns the count of calls.
    pub(super) fn keep_writing(&self, per_sec: u64, write: impl Fn(&Self, u64) + Send + 'static) -> Arc<AtomicU64> {
        let (remote, count, started) = (self.clone(), Arc::new(AtomicU64::new(0)), Instant::now());
        let calls = Arc::clone(&count);
        let writer = async move {
            loop {
                let (done, due) =
                    (calls.load(Ordering::Relaxed), started.elapsed().as_millis() as u64 * per_sec / 1000);
                // A writer that is behind must leave the store time to answer.
                let next = due.min(done + per_sec.div_ceil(10));
                (done..next).for_each(|call| write(&remote, call));
                calls.store(next, Ordering::Relaxed);
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        self.writers.lock().spawn_on(writer, &self.runtime);
        count
    }

    pub(super) fn rest(&self) {
        self.writers.lock().abort_all();
    }

    /// An address in its range. That of its honest pod is number 10.
    pub(super) fn pod(&self, number: u64) -> String {
        format!("10.{}.{}.{}", 100 + self.id, number / 256, number % 256)
    }

    /// The address of its node.
    pub(super) fn host(&self) -> String {
        format!("172.30.0.{}", self.id)
    }

    /// The identity of its honest pod.
    pub(super) fn number(&self) -> u64 {
        (u64::from(self.id) << 16) + 10
    }

    pub(super) fn labels(&self, app: &str) -> String {
        format!("k8s:app={app};{CLUSTER}={};k8s:io.kubernetes.pod.namespace=demo;", self.name)
    }

    pub(super) fn config(&self, name: &str, id: u32, mut capabilities: Value) -> Entry {
        (capabilities["syncedCanaries"], capabilities["maxConnectedClusters"]) = (true.into(), 255.into());
        entry(format!("cilium/cluster-config/{name}"), &json!({"id": id, "capabilities": capabilities}))
    }

    pub(super) fn identity(&self, number: u64, labels: &str) -> Entry {
        (format!("cilium/state/identities/v1/id/{number}"), labels.to_owned().into())
    }

    /// `prefix` is an address, or an IPv4 range.
    pub(super) fn ip(&self, prefix: &str, identity: u64, host: &str) -> Entry {
        let mut value = range(prefix);
        (value["HostIP"], value["ID"]) = (host.into(), identity.into());
        entry(format!("{IPS}{prefix}"), &value)
    }

    pub(super) fn node(&self, name: &str, ip: &str, cidr: &str) -> Entry {
        let value = json!({
            "Name": name, "Cluster": self.name, "ClusterID": self.id, "IPAddresses": [{"Type": "InternalIP", "IP": ip}],
            "IPv4AllocCIDR": range(cidr),
            "IPv6AllocCIDR": {"IP": format!("fd30:{}::", self.id), "Mask": "//////////8AAAAAAAAAAA=="},
        });
        entry(format!("cilium/state/nodes/v1/{}/{name}", self.name), &value)
    }

    pub(super) fn service(&self, name: &str, backends: impl IntoIterator<Item = String>) -> Entry {
        let port = json!({"http": {"Protocol": "TCP", "Port": 8080}});
        let backends: serde_json::Map<String, Value> = backends.into_iter().map(|ip| (ip, port.clone())).collect();
        let value = json!({
            "cluster": self.name, "namespace": "demo", "name": name, "frontends": {}, "backends": backends,
            "labels": {}, "selector": {}, "includeExternal": true, "shared": true, "clusterID": self.id,
        });
        entry(format!("cilium/state/services/v1/{}/demo/{name}", self.name), &value)
    }
}

/// An entry with one more field in its value.
pub(super) fn with((key, value): Entry, field: &str, content: impl Into<Value>) -> Entry {
    let mut value: Value = serde_json::from_slice(&value).expect("the entry is JSON");
    value[field] = content.into();
    entry(key, &value)
}

fn entry(key: String, value: &Value) -> Entry {
    (key, value.to_string().into())
}

/// A range as Go writes it.
fn range(prefix: &str) -> Value {
    let Some((ip, bits)) = prefix.split_once('/') else { return json!({"IP": prefix}) };
    let mask = u32::MAX.checked_shl(32 - bits.parse::<u32>().expect("a length")).unwrap_or(0);
    json!({"IP": ip, "Mask": BASE64_STANDARD.encode(Ipv4Addr::from(mask).octets())})
}
