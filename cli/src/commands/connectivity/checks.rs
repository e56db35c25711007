//! The tests that ask the agents instead of sending probes from pods.

use std::collections::BTreeMap;

use anyhow::Result;
use api::{DataPaths, Metric, PeerPath, paths};
use futures_util::future::try_join_all;

use super::results::Check;
use super::site::Site;
use super::topology::Topology;

/// Reasons for drops that a healthy node has: policies, and stray packets of pods that start or end.
const EXPECTED: [&str; 8] = [
    "Policy denied",
    "Policy denied by denylist",
    "Unsupported L2 protocol",
    "Unsupported L3 protocol",
    "Stale or unroutable IP",
    "Service backend not found",
    "Invalid source ip",
    "Unknown L3 target address",
];

/// For each node, its dropped packets by reason.
pub(super) type Drops = BTreeMap<String, BTreeMap<String, u64>>;

/// Lets the agent of each node with test pods probe other nodes.
pub(super) async fn health(site: &impl Site, topology: &Topology) -> Result<Vec<Check>> {
    let answers = try_join_all(topology.agents().map(|node| site.ask::<DataPaths>(node, paths::DATA_PATHS))).await?;
    let check = |from: &str, peer: &PeerPath| {
        let failure = match (peer.host, peer.overlay, peer.pod, peer.mtu_limit) {
            (false, ..) => Some("the node does not answer".to_owned()),
            (_, Some(false), ..) => Some("its health endpoint does not answer the node".to_owned()),
            (_, _, Some(false), _) => Some("its health endpoint does not answer a pod".to_owned()),
            (.., limit) => limit.map(|limit| format!("packets of more than {limit} bytes are lost")),
        };
        let failure = failure.map(|failure| format!("{failure}; `causeway doctor` says more"));
        Check { what: format!("{from} -> {}/{} ({})", peer.cluster, peer.node, peer.ip), failure }
    };
    let of_nodes = topology.agents().zip(&answers);
    Ok(of_nodes.flat_map(|(node, paths)| paths.peers.iter().map(|peer| check(&node.name, peer))).collect())
}

pub(super) async fn drops(site: &impl Site, topology: &Topology) -> Result<Drops> {
    let path = format!("{}?pattern=cilium_drop_count_total", paths::METRICS);
    let answers = try_join_all(topology.agents().map(|node| site.ask::<Vec<Metric>>(node, &path))).await?;
    let by_reason = |metrics: Vec<Metric>| {
        let mut counts = BTreeMap::new();
        for metric in metrics {
            *counts.entry(metric.labels.get("reason").cloned().unwrap_or_default()).or_default() += metric.value as u64;
        }
        counts
    };
    Ok(topology.agents().map(|node| node.name.clone()).zip(answers.into_iter().map(by_reason)).collect())
}

/// A check for each node: it dropped nothing between two readings, except for the expected reasons.
pub(super) fn unexpected(before: &Drops, after: &Drops) -> Vec<Check> {
    let check = |(node, counts): (&String, &BTreeMap<String, u64>)| {
        let earlier = |reason| before.get(node).and_then(|counts| counts.get(reason)).copied().unwrap_or(0);
        let grown =
            counts.iter().filter(|(reason, count)| !EXPECTED.contains(&reason.as_str()) && **count > earlier(*reason));
        let grown: Vec<_> =
            grown.map(|(reason, count)| format!("{} packets: {reason}", count - earlier(reason))).collect();
        Check { what: format!("drops on {node}"), failure: (!grown.is_empty()).then(|| grown.join(", ")) }
    };
    after.iter().map(check).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_new_drops_for_unexpected_reasons_fail() {
        let drops = |policy, missed| -> Drops {
            [("a".into(), [("Policy denied".into(), policy), ("Missed tail call".into(), missed)].into())].into()
        };
        let failure = |after| unexpected(&drops(1, 5), &after).remove(0).failure;
        assert_eq!(failure(drops(90, 5)), None);
        assert_eq!(failure(drops(1, 7)).as_deref(), Some("2 packets: Missed tail call"));
    }
}
