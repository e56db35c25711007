//! Writes 255 clusters as a mirror would, and checks that a copy of them is complete.

use std::sync::Arc;

use anyhow::{Result, ensure};
use bytes::Bytes;
use futures_util::stream::{self, StreamExt, TryStreamExt};
use kvstore::{Backend, Client, Op, Txn};

pub(crate) const CLUSTERS: u32 = 255;
pub(crate) const IPS: u32 = 800;
const NODES: u32 = 100;
const IDENTITIES: u32 = 50;
const SERVICES: u32 = 50;
pub(crate) const ENTRIES: u32 = IPS + NODES + IDENTITIES + SERVICES;

/// etcd's limit of operations in a transaction.
const BATCH: usize = 128;
/// Transactions in flight at the same time.
const AT_ONCE: usize = 8;

pub(crate) fn name(cluster: u32) -> String {
    format!("cluster-{cluster}")
}

/// The first identity of a cluster in a mesh of up to 511 clusters.
fn identity(cluster: u32) -> u32 {
    cluster << 15
}

/// An address and its key.
pub(crate) fn ip(cluster: u32, at: u32) -> (String, String) {
    let ip = format!("10.{cluster}.{}.{}", at / 250, 1 + at % 250);
    (format!("cilium/cache/ip/v1/{}/{ip}", name(cluster)), ip)
}

/// The value that an agent writes. Changes differ only in `pod`.
pub(crate) fn ip_value(cluster: u32, ip: &str, pod: &str) -> String {
    let id = identity(cluster) + 7;
    format!(
        r#"{{"IP":"{ip}","Mask":null,"HostIP":"192.168.{cluster}.7","ID":{id},"Key":0,"Metadata":"cilium-global:default:node-7:1234","K8sNamespace":"production","K8sPodName":"{pod}","K8sServiceAccount":"default"}}"#
    )
}

fn entries(cluster: u32) -> Vec<(String, String)> {
    let (name, base) = (name(cluster), identity(cluster));
    let mut all = vec![(
        format!("cilium/cluster-config/{name}"),
        format!(
            r#"{{"id":{cluster},"capabilities":{{"syncedCanaries":true,"cached":true,"maxConnectedClusters":511,"serviceExportsEnabled":false}}}}"#
        ),
    )];
    all.extend((0..IPS).map(|at| {
        let (key, ip) = ip(cluster, at);
        let value = ip_value(cluster, &ip, &format!("checkout-6c7d8f9b5-{at:05}"));
        (key, value)
    }));
    all.extend((0..NODES).map(|at| (format!("cilium/cache/nodes/v1/{name}/node-{at}"), format!(
        r#"{{"Name":"node-{at}","Cluster":"{name}","IPAddresses":[{{"Type":"InternalIP","IP":"192.168.{cluster}.{at}"}},{{"Type":"CiliumInternalIP","IP":"10.{cluster}.{at}.1"}}],"IPv4AllocCIDR":{{"IP":"10.{cluster}.{at}.0","Mask":"////AA=="}},"IPv4SecondaryAllocCIDRs":null,"IPv6AllocCIDR":null,"IPv6SecondaryAllocCIDRs":null,"IPv4HealthIP":"","IPv6HealthIP":"","IPv4IngressIP":"","IPv6IngressIP":"","ClusterID":{cluster},"Source":"local","EncryptionKey":0,"Labels":{{"kubernetes.io/arch":"amd64","kubernetes.io/hostname":"node-{at}","topology.kubernetes.io/zone":"z1"}},"Annotations":null,"WireguardPubKey":"","BootID":"f12453c1-0000-4000-8000-{at:012}"}}"#
    ))));
    all.extend((0..IDENTITIES).map(|at| (format!("cilium/cache/identities/v1/{name}/id/{}", base + at), format!(
        "k8s:app=app-{at};k8s:io.cilium.k8s.namespace.labels.kubernetes.io/metadata.name=production;k8s:io.cilium.k8s.policy.cluster={name};k8s:io.cilium.k8s.policy.serviceaccount=default;k8s:io.kubernetes.pod.namespace=production;"
    ))));
    all.extend((0..SERVICES).map(|at| (format!("cilium/cache/services/v1/{name}/production/service-{at}"), format!(
        r#"{{"cluster":"{name}","namespace":"production","name":"service-{at}","frontends":{{"10.96.0.{at}":{{"http":{{"Protocol":"TCP","Port":80}}}}}},"backends":{{"10.{cluster}.0.{at}":{{"http":{{"Protocol":"TCP","Port":8080}}}},"10.{cluster}.1.{at}":{{"http":{{"Protocol":"TCP","Port":8080}}}}}},"labels":{{}},"selector":{{"app":"app-{at}"}},"includeExternal":true,"shared":true,"clusterID":{cluster}}}"#
    ))));
    let resources = ["nodes", "services", "ip", "identities", "serviceexports", "endpointslices"];
    all.extend(
        resources.map(|resource| (format!("cilium/synced/{name}/cilium/cache/{resource}/v1"), "now".to_owned())),
    );
    all
}

/// Writes all clusters.
pub(crate) async fn fill(store: &Arc<Client>) -> Result<()> {
    let all: Vec<(String, String)> = (1..=CLUSTERS).flat_map(entries).collect();
    let batches = all.chunks(BATCH).map(|batch| {
        let then = batch.iter().map(|(key, value)| Op::put(key.clone(), value.clone(), None));
        let txn = Txn::when([]).then(then);
        async move { store.txn(txn).await.map(drop) }
    });
    Ok(stream::iter(batches).buffer_unordered(AT_ONCE).try_collect().await?)
}

/// Compares a copy with its source, key by key.
pub(crate) async fn check(source: &Client, copy: &Client) -> Result<()> {
    let all = async |store: &Client| -> Result<Vec<(Bytes, Bytes)>> {
        let listed = kvstore::list(store, "cilium/cache/", 0).await?;
        Ok(listed.kvs.into_iter().map(|kv| (kv.key, kv.value)).collect())
    };
    let (there, here) = (all(source).await?, all(copy).await?);
    ensure!(there.len() == (CLUSTERS * ENTRIES) as usize, "the source has {} keys", there.len());
    ensure!(there == here, "the copy has {} of {} keys, or others", here.len(), there.len());
    Ok(())
}
