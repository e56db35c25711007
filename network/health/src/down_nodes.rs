//! Keeps track of the nodes that are down, and writes the text of the alarms about them.

use std::collections::BTreeMap;
use std::net::IpAddr;

use tables::{NodeHealth, Reach};

use crate::node::NodeKey;

/// Alarm while nodes do not answer at their own addresses.
const HOSTS: &str = "nodes/unreachable";
/// Alarm while nodes answer at their own addresses but not through the overlay.
const OVERLAY: &str = "nodes/overlay";

/// An alarm names at most this many nodes. `causeway status --all-health` shows all.
const NAMED: usize = 5;

/// The other nodes that do not answer, at their own address or through the overlay.
pub(crate) struct DownNodes {
    /// The number of nodes without our own.
    pub(crate) others: usize,
    tunnel_port: u16,
    hosts: BTreeMap<NodeKey, IpAddr>,
    overlay: BTreeMap<NodeKey, IpAddr>,
    /// The text of both alarms at the last call of `poll_alarms`.
    said: [Option<String>; 2],
}

// === impl DownNodes ===

impl DownNodes {
    pub(crate) fn new(tunnel_port: u16) -> Self {
        Self { others: 0, tunnel_port, hosts: BTreeMap::new(), overlay: BTreeMap::new(), said: [const { None }; 2] }
    }

    /// Records a node's current state.
    pub(crate) fn note(&mut self, node: &NodeKey, row: &NodeHealth) {
        self.forget(node);
        let overlay = row.endpoint.as_ref().map(|path| path.reach);
        if row.host.reach == Reach::Unreachable {
            self.hosts.insert(node.clone(), row.host.ip);
        } else if overlay == Some(Reach::Unreachable) && row.host.reach == Reach::Reachable {
            self.overlay.insert(node.clone(), row.host.ip);
        }
    }

    /// Removes a node that was deleted or whose addresses changed.
    pub(crate) fn forget(&mut self, node: &NodeKey) {
        self.hosts.remove(node);
        self.overlay.remove(node);
    }

    /// Returns the alarms that changed since the last call; `None` ends an alarm.
    pub(crate) fn poll_alarms(&mut self) -> Vec<(&'static str, Option<String>)> {
        let now = [self.hosts(), self.overlay()];
        let changed = [HOSTS, OVERLAY].into_iter().zip(now).zip(&mut self.said);
        let changed = changed.filter_map(|((name, now), said)| {
            (*said != now).then(|| {
                said.clone_from(&now);
                (name, now)
            })
        });
        changed.collect()
    }

    fn hosts(&self) -> Option<String> {
        let (down, others) = (self.hosts.len(), self.others);
        let names = names(&self.hosts)?;
        Some(match down == others && others > 1 {
            true => format!(
                "none of the {others} other nodes answers, neither to ping nor on the health port: this node is probably \
                 cut off; look at its own network first ({names})"
            ),
            false => format!(
                "{down} of {others} other nodes: no answer at the node's address, neither to ping nor on the health port: \
                 {names}; look whether the host runs and whether this one can reach it"
            ),
        })
    }

    fn overlay(&self) -> Option<String> {
        let (down, others, port) = (self.overlay.len(), self.others, self.tunnel_port);
        Some(format!(
            "{down} of {others} other nodes: the node answers at its address, but not through the overlay, so pods do not \
             reach pods there: {}; open UDP port {port} between the nodes, in both directions, or with encryption see \
             `causeway encrypt status`",
            names(&self.overlay)?
        ))
    }
}

/// Lists the first `NAMED` nodes; `None` if there are none.
fn names(nodes: &BTreeMap<NodeKey, IpAddr>) -> Option<String> {
    let first: Vec<String> =
        nodes.iter().take(NAMED).map(|((cluster, name), ip)| format!("{cluster}/{name} ({ip})")).collect();
    let more = nodes.len().saturating_sub(NAMED);
    match (first.is_empty(), more) {
        (true, _) => None,
        (false, 0) => Some(first.join(", ")),
        (false, _) => Some(format!("{} and {more} more", first.join(", "))),
    }
}
