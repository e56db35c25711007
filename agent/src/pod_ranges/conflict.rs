//! Finds out whether this node uses addresses that belong to another one. That happens to a clone, and to a node that
//! comes back after its ranges were given away.
//!
//! The operator's word alone is not enough, because a restored store may name a node that is long gone. The other node
//! must publish the range, and its agent must run.

use anyhow::Result;
use kvstore::Backend;
use model::{Node, NodeName, PodRange, Prefix, Source};
use netlink::Netlink;
use statedb::Snapshot;
use tables::{Endpoint, NodeRow};

/// Another node, and those of its ranges in which this one has a range or a pod.
pub(super) struct Conflict {
    pub(super) node: NodeName,
    ranges: Vec<Prefix>,
}

// === impl Conflict ===

impl Conflict {
    /// `used` are this node's ranges and the addresses of its pods; `given` is what the operator has written down for it.
    pub(super) async fn find(
        store: &dyn Backend,
        own: &Node,
        nodes: Snapshot<NodeRow>,
        mut used: Vec<Prefix>,
        given: &[PodRange],
    ) -> Result<Option<Self>> {
        used.retain(|prefix| !given.iter().any(|range| range.cidr.covers(*prefix)));
        if used.is_empty() {
            return Ok(None);
        }
        let conflict = |node: &Node| {
            let is_used = |cidr: &Prefix| used.iter().any(|ours| cidr.covers(*ours) || ours.covers(*cidr));
            let ranges: Vec<Prefix> = node.pod_cidrs().filter(is_used).collect();
            (!ranges.is_empty()).then(|| Self { node: node.name.clone(), ranges })
        };
        let others = nodes.iter().filter(|row| row.node.cluster == own.cluster && row.node.source == Source::Kvstore);
        let suspects: Vec<Self> = others.filter_map(|row| conflict(&row.node)).collect();
        for suspect in suspects {
            if reflector::is_agent_running(store, &own.cluster, &suspect.node, reflector::AGENT_ANSWERS_WITHIN).await? {
                return Ok(Some(suspect));
            }
        }
        Ok(None)
    }

    pub(super) fn overlaps(&self, prefix: Prefix) -> bool {
        self.ranges.iter().any(|range| range.covers(prefix) || prefix.covers(*range))
    }

    /// Deletes the interfaces of the pods that have the other node's addresses: they would get its pods' traffic.
    pub(super) fn disconnect_pods(&self, endpoints: &Snapshot<Endpoint>) -> Result<()> {
        for row in endpoints.iter().filter(|row| !row.is_health() && row.ips().any(|ip| self.overlaps(ip.into()))) {
            let pod = format!("{}/{}", row.namespace, row.pod_name);
            tracing::error!(pod, owner = %self.node, "a pod is disconnected, because its address is another node's: add it again");
            Netlink::open()?.delete_link_if_exists(&row.host_ifname)?;
        }
        Ok(())
    }
}
