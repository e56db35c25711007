//! Clusters that exist only as keys in one store, as behind a mirror, to test an agent with many of them.

use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use std::path::Path;

use anyhow::{Context, Result};
use aya::maps::{HashMap, Map, MapData};
use ebpf_abi::{IpcacheEntry, Plain, maps};
use etcd_client::{Client, PutOptions, Txn, TxnOp};

/// etcd's limit of operations in a transaction.
const BATCH: usize = 128;

/// Clusters of a mesh of 511, all of the same size. Their pods have 10.0.0.0/8, their nodes 172.20.0.0/16.
#[derive(Debug, Clone)]
pub struct MockClusters {
    /// Their numbers.
    pub ids: RangeInclusive<u32>,
    /// Nodes of each, at most 127.
    pub nodes: u32,
    /// Pods of a node, at most 250.
    pub pods: u32,
    /// Identities of each, which its pods have in turns.
    pub identities: u32,
}

/// The addresses that a node's kernel knows.
pub struct Ipcache(HashMap<MapData, [u8; 4], [u8; size_of::<IpcacheEntry>()]>);

// === impl MockClusters ===

impl MockClusters {
    /// A cluster's name.
    pub fn name(cluster: u32) -> String {
        format!("c{cluster}")
    }

    /// How many addresses of pods there are.
    pub fn addresses(&self) -> usize {
        self.ids.clone().count() * (self.nodes * self.pods) as usize
    }

    /// The address of a cluster's pod; pods are counted over all its nodes.
    pub fn pod(&self, cluster: u32, at: u32) -> Ipv4Addr {
        Ipv4Addr::from((10 << 24) + (cluster << 15) + ((at / self.pods) << 8) + at % self.pods + 2)
    }

    /// Its identity.
    pub fn identity(&self, cluster: u32, at: u32) -> u32 {
        (cluster << 15) + at % self.identities
    }

    /// The key by which a pod has an identity, and its value.
    pub fn claim(&self, cluster: u32, at: u32, identity: u32) -> (String, String) {
        let (ip, host) = (self.pod(cluster, at), node(cluster, at / self.pods));
        let value = format!(
            r#"{{"IP":"{ip}","Mask":null,"HostIP":"{host}","ID":{identity},"Key":0,"Metadata":"","K8sNamespace":"shop","K8sPodName":"cart-{at}"}}"#
        );
        (format!("cilium/cache/ip/v1/{}/{ip}", Self::name(cluster)), value)
    }

    /// Writes all of them into a store.
    ///
    /// # Errors
    ///
    /// When it does not take them.
    pub async fn fill(&self, store: &str) -> Result<()> {
        let mut client = Client::connect([store], None).await.context("reach the mirror")?;
        client.put("cilium/.heartbeat", "now", None).await?;
        for cluster in self.ids.clone() {
            for batch in self.pairs(cluster).chunks(BATCH) {
                let put =
                    |(key, value): &(String, String)| TxnOp::put(key.as_str(), value.as_str(), None::<PutOptions>);
                client
                    .txn(Txn::new().and_then(batch.iter().map(put).collect::<Vec<_>>()))
                    .await
                    .context("put a batch")?;
            }
        }
        Ok(())
    }

    /// Pods whose address the kernel does not have, or with another identity.
    pub fn missing(&self, ipcache: &Ipcache) -> impl Iterator<Item = Ipv4Addr> {
        let pods = self.ids.clone().flat_map(|cluster| (0..self.nodes * self.pods).map(move |at| (cluster, at)));
        let there = |cluster, at| ipcache.identity(self.pod(cluster, at)) == Some(self.identity(cluster, at));
        pods.filter(move |&(cluster, at)| !there(cluster, at)).map(|(cluster, at)| self.pod(cluster, at))
    }

    fn pairs(&self, cluster: u32) -> Vec<(String, String)> {
        let name = Self::name(cluster);
        let config = format!(
            r#"{{"id":{cluster},"capabilities":{{"syncedCanaries":true,"cached":true,"maxConnectedClusters":511}}}}"#
        );
        let mut all = vec![(format!("cilium/cluster-config/{name}"), config)];
        all.extend((0..self.nodes).map(|at| {
            let (ip, [a, b, c, _]) = (node(cluster, at), self.pod(cluster, at * self.pods).octets());
            let value = format!(
                r#"{{"Name":"n{at}","Cluster":"{name}","IPAddresses":[{{"Type":"InternalIP","IP":"{ip}"}}],"IPv4AllocCIDR":{{"IP":"{a}.{b}.{c}.0","Mask":"////AA=="}},"ClusterID":{cluster},"Source":"local"}}"#
            );
            (format!("cilium/cache/nodes/v1/{name}/n{at}"), value)
        }));
        all.extend((0..self.identities).map(|at| {
            let labels = format!(
                "k8s:app=app-{at};k8s:io.cilium.k8s.policy.cluster={name};k8s:io.kubernetes.pod.namespace=shop;"
            );
            (format!("cilium/cache/identities/v1/{name}/id/{}", self.identity(cluster, at)), labels)
        }));
        all.extend((0..self.nodes * self.pods).map(|at| self.claim(cluster, at, self.identity(cluster, at))));
        let canaries = ["nodes", "services", "ip", "identities", "serviceexports"];
        all.extend(
            canaries.map(|resource| (format!("cilium/synced/{name}/cilium/cache/{resource}/v1"), "now".to_owned())),
        );
        all
    }
}

fn node(cluster: u32, node: u32) -> Ipv4Addr {
    Ipv4Addr::from((172 << 24) + (20 << 16) + (cluster << 7) + node)
}

// === impl Ipcache ===

impl Ipcache {
    /// The pinned map of a node's agent.
    ///
    /// # Errors
    ///
    /// When there is none.
    pub fn open(bpf_root: &Path) -> Result<Self> {
        let pin = bpf_root.join("maps").join(maps::IPCACHE4.pin);
        let map = MapData::from_pin(&pin).with_context(|| format!("open the pinned map {}", pin.display()))?;
        HashMap::try_from(Map::HashMap(map)).map(Self).with_context(|| format!("{} is another map", pin.display()))
    }

    /// The identity of an address; `None` when the map does not have it.
    pub fn identity(&self, ip: Ipv4Addr) -> Option<u32> {
        let value = self.0.get(&ip.octets(), 0).ok()?;
        IpcacheEntry::from_bytes(&value).map(|entry| entry.identity)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn no_two_pods_have_one_address() {
        let clusters = MockClusters { ids: 2..=511, nodes: 100, pods: 10, identities: 100 };
        let pods = clusters.ids.clone().flat_map(|cluster| (0..1000).map(move |at| (cluster, at)));
        let addresses: BTreeSet<Ipv4Addr> = pods.map(|(cluster, at)| clusters.pod(cluster, at)).collect();
        assert_eq!(addresses.len(), clusters.addresses());
        assert!(addresses.iter().all(|ip| ip.octets()[0] == 10));
    }
}
