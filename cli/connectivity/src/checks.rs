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

/// Metrics, each with the label that its packets are summed by.
pub(super) const DROPPED: (&str, &str) = ("cilium_drop_count_total", "reason");
pub(super) const FORWARDED: (&str, &str) = ("cilium_forward_count_total", "direction");
pub(super) const XFRM_ERRORS: (&str, &str) = ("cilium_ipsec_xfrm_error", "error");

/// For each node, its packets by the value of a label.
pub(super) type Counts = BTreeMap<String, BTreeMap<String, u64>>;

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

/// Lets each node with test pods capture what it sends to other nodes.
pub(super) async fn encrypted(site: &impl Site, topology: &Topology, with_nodes: bool) -> Result<Vec<Check>> {
    let captures = topology.agents().map(|node| site.ask::<api::UnderlayCapture>(node, paths::ENCRYPTION_CAPTURE));
    let captures = try_join_all(captures).await?;
    let check = |(node, capture): (&super::topology::Party, api::UnderlayCapture)| {
        let failure =
            match (capture.clear_between_pods + if with_nodes { capture.clear_of_nodes } else { 0 }, capture.encrypted)
            {
                (0, 0) => Some("no packet left for another node, so nothing is proven".to_owned()),
                (0, _) => None,
                (clear, _) => Some(format!(
                    "{clear} packets left in the clear; `causeway encrypt status` there says to which nodes"
                )),
            };
        Check { what: format!("capture on {}", node.name), failure }
    };
    Ok(topology.agents().zip(captures).map(check).collect())
}

pub(super) async fn count(site: &impl Site, topology: &Topology, (name, label): (&str, &str)) -> Result<Counts> {
    let path = format!("{}?pattern={name}", paths::METRICS);
    let answers = try_join_all(topology.agents().map(|node| site.ask::<Vec<Metric>>(node, &path))).await?;
    let by_label = |metrics: Vec<Metric>| {
        let mut counts = BTreeMap::new();
        for metric in metrics {
            *counts.entry(metric.labels.get(label).cloned().unwrap_or_default()).or_default() += metric.value as u64;
        }
        counts
    };
    Ok(topology.agents().map(|node| node.name.clone()).zip(answers.into_iter().map(by_label)).collect())
}

/// A check for each node: it dropped nothing between two readings, except for the expected reasons.
pub(super) fn unexpected(before: &Counts, after: &Counts) -> Vec<Check> {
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

/// A check for each node: it counted packets in both directions between two readings.
pub(super) fn forwarded(before: &Counts, after: &Counts) -> Vec<Check> {
    let check = |(node, counts): (&String, &BTreeMap<String, u64>)| {
        let is_grown =
            |direction: &str| counts.get(direction) > before.get(node).and_then(|counts| counts.get(direction));
        let still = ["INGRESS", "EGRESS"].into_iter().find(|direction| !is_grown(direction));
        let failure = still.map(|direction| format!("{} did not grow for {direction}", FORWARDED.0));
        Check { what: format!("metrics of {node}"), failure }
    };
    after.iter().map(check).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_directions_must_count() {
        let counts = |ingress, egress| -> Counts {
            [("a".into(), [("INGRESS".into(), ingress), ("EGRESS".into(), egress)].into())].into()
        };
        let failure = |after| forwarded(&counts(1, 5), &after).remove(0).failure;
        assert_eq!(failure(counts(2, 6)), None);
        assert_eq!(failure(counts(2, 5)).as_deref(), Some("cilium_forward_count_total did not grow for EGRESS"));
    }

    #[test]
    fn only_new_drops_for_unexpected_reasons_fail() {
        let drops = |policy, missed| -> Counts {
            [("a".into(), [("Policy denied".into(), policy), ("Missed tail call".into(), missed)].into())].into()
        };
        let failure = |after| unexpected(&drops(1, 5), &after).remove(0).failure;
        assert_eq!(failure(drops(90, 5)), None);
        assert_eq!(failure(drops(1, 7)).as_deref(), Some("2 packets: Missed tail call"));
    }
}
