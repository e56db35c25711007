//! Probes the data path to other nodes, and finds ranges that overlap. Only nodes in the table `nodes` are contacted.

use std::collections::BTreeMap;
use std::sync::Arc;

use api::{DataPaths, Overlap, PeerPath};
use futures_util::future::join_all;
use health::{NodeKey, PathOptions, Target};
use model::{AddressKind, Node, Prefix};

use crate::database::Readers;
use crate::node_health::EndpointNamespace;

/// Nodes probed in each cluster, and in all clusters together unless there are more clusters than that.
const SAMPLE: (usize, usize) = (16, 128);
/// Overlaps that are reported for each cluster. They usually have one cause.
const OVERLAPS: usize = 2;

pub(crate) struct Prober {
    pub(crate) own: NodeKey,
    pub(crate) options: PathOptions,
    pub(crate) is_underlay_ipv6: bool,
    pub(crate) pod: EndpointNamespace,
}

impl Prober {
    pub(crate) async fn probe(&self, tables: &Readers) -> DataPaths {
        let nodes: Vec<_> = tables.nodes.snapshot().iter().map(|row| Arc::clone(&row.node)).collect();
        let own = nodes.iter().find(|node| (&node.cluster, &node.name) == (&self.own.0, &self.own.1));
        let Some(own) = own else { return DataPaths::default() };
        let peers = join_all(sample(own, &nodes).into_iter().map(|node| self.path(own, node))).await;
        let mut found: BTreeMap<String, Vec<String>> = BTreeMap::new();
        // Remote nodes whose ranges overlap are refused, so they are not in the table.
        let rejected = tables.rejected.snapshot();
        let is_overlap = |error: &str| ["overlaps", "belongs to", "holds"].iter().any(|word| error.contains(word));
        let refused = rejected.iter().filter(|row| is_overlap(&row.error));
        let refused = refused.map(|row| (&row.cluster, format!("a key is ignored: {}", row.error)));
        for (cluster, message) in
            nodes.iter().filter_map(|node| Some((&node.cluster, overlap(own, node)?))).chain(refused)
        {
            let messages = found.entry(cluster.to_string()).or_default();
            messages.extend((messages.len() < OVERLAPS).then_some(message));
        }
        let overlaps = found.into_iter().flat_map(|(cluster, messages)| {
            messages.into_iter().map(move |message| Overlap { cluster: cluster.clone(), message })
        });
        DataPaths { peers: peers.into_iter().flatten().collect(), overlaps: overlaps.collect() }
    }

    async fn path(&self, own: &Node, node: &Node) -> Option<PeerPath> {
        let ip = node.tunnel_ip_preferring(self.is_underlay_ipv6)?;
        let endpoint = node.health_ips().find(|ip| own.pod_cidrs().any(|range| range.is_ipv4() == ip.is_ipv4()));
        let pod = self.pod.lock().upgrade();
        let source = own.ips(AddressKind::InternalIp).find(|own| own.is_ipv4() == ip.is_ipv4());
        let path = health::examine(Target { host: ip, endpoint }, source, pod.as_deref(), self.options).await;
        let health::Path { host, is_agent_stopped, overlay, is_tunnel_heard, pod, pod_to_host, host_to_pod, mtu_limit } =
            path;
        let conflict = own.conflict_with(node).map(|conflict| api::Conflict {
            advice: conflict.advice().to_owned(),
            ours: conflict.ours,
            theirs: conflict.theirs,
        });
        let (cluster, node) = (node.cluster.to_string(), node.name.to_string());
        Some(PeerPath {
            cluster,
            node,
            ip,
            host,
            is_agent_stopped,
            overlay,
            is_tunnel_heard,
            pod,
            pod_to_host,
            host_to_pod,
            mtu_limit,
            conflict,
        })
    }
}

/// The nodes that `own` probes. Each node of its cluster begins at another place, so that together they cover more.
fn sample<'a>(own: &Node, nodes: &'a [Arc<Node>]) -> Vec<&'a Node> {
    let clusters: Vec<_> = nodes.chunk_by(|one, next| one.cluster == next.cluster).collect();
    let each = (SAMPLE.1 / clusters.len().max(1)).clamp(1, SAMPLE.0);
    let rank = nodes.iter().filter(|node| node.cluster == own.cluster && node.name < own.name).count();
    let of_cluster = |nodes: &'a [Arc<Node>]| {
        let start = if nodes[0].cluster == own.cluster { rank + 1 } else { rank * each };
        let ring = nodes.iter().cycle().skip(start % nodes.len()).take(nodes.len());
        ring.map(|node| &**node).filter(|node| (&node.cluster, &node.name) != (&own.cluster, &own.name)).take(each)
    };
    clusters.into_iter().flat_map(of_cluster).collect()
}

/// How the ranges and addresses of another node overlap with our pod ranges.
fn overlap(own: &Node, other: &Node) -> Option<String> {
    if (&other.cluster, &other.name) == (&own.cluster, &own.name) {
        return None;
    }
    let mut theirs = other.pod_cidrs().chain(other.ips(AddressKind::InternalIp).map(Prefix::host));
    theirs.find_map(|theirs| {
        let ours = own.pod_cidrs().find(|ours| ours.covers(theirs) || theirs.covers(*ours))?;
        Some(format!("{theirs} of node {}/{} overlaps the pod range {ours} of {}", other.cluster, other.name, own.name))
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn node(cluster: &str, number: usize) -> Node {
        Node::new(
            format!("n{number:04}").parse().unwrap(),
            cluster.parse().unwrap(),
            model::ClusterId::try_new(1).unwrap(),
        )
    }

    #[test]
    fn each_node_probes_few_and_every_node_is_probed() {
        let sizes = [("east", 40), ("north", 2), ("west", 600)];
        let nodes: Vec<_> = sizes.iter().flat_map(|(name, size)| (0..*size).map(|n| Arc::new(node(name, n)))).collect();
        let mut probed = BTreeSet::new();
        for own in &nodes[..40] {
            let sample = sample(own, &nodes);
            assert!(sample.len() == 16 + 2 + 16 && !sample.contains(&&**own));
            probed.extend(sample.iter().map(|node| (&node.cluster, &node.name)));
        }
        assert_eq!(probed.len(), nodes.len());
    }

    #[test]
    fn ranges_overlap_if_one_holds_the_other() {
        let with = |number, range: &str| Node { ipv4_alloc_cidr: range.parse().ok(), ..node("east", number) };
        let own = with(1, "10.1.1.0/24");
        assert_eq!((overlap(&own, &own), overlap(&own, &with(2, "10.1.2.0/24"))), (None, None));
        for range in ["10.1.0.0/16", "10.1.1.128/25"] {
            let expected = format!("{range} of node east/n0002 overlaps the pod range 10.1.1.0/24 of n0001");
            assert_eq!(overlap(&own, &with(2, range)), Some(expected));
        }
    }
}
