//! The labels by which policy tells other nodes apart.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use model::{AddressKind, Label, Labels, Node, ReservedIdentity, keys};

/// The nodes by their addresses.
#[derive(Debug, Default)]
pub(super) struct Nodes(BTreeMap<IpAddr, Vec<Arc<Node>>>);

impl Nodes {
    pub(super) fn add(&mut self, node: &Arc<Node>) {
        for address in &node.addresses {
            self.0.entry(address.ip).or_insert_with(|| Vec::with_capacity(1)).push(Arc::clone(node));
        }
    }

    pub(super) fn remove(&mut self, node: &Node) {
        for address in &node.addresses {
            let Some(nodes) = self.0.get_mut(&address.ip) else { continue };
            nodes.retain(|other| (&other.cluster, &other.name) != (&node.cluster, &node.name));
            if nodes.is_empty() {
                self.0.remove(&address.ip);
            }
        }
    }

    pub(super) fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.0.keys().copied()
    }

    /// The node that has an address. Of several, that of our own cluster counts, as in the ipcache.
    pub(super) fn at(&self, address: IpAddr) -> Option<&Node> {
        self.0.get(&address)?.iter().rev().max_by_key(|node| node.source).map(|node| &**node)
    }
}

/// The labels of one address of another node. `selected` are the keys that rules ask nodes for: other labels would only
/// give each node an identity of its own.
pub(super) fn labels<'a>(
    node: &Node,
    address: IpAddr,
    selected: impl Iterator<Item = &'a str>,
    api_servers: &BTreeSet<IpAddr>,
) -> Labels {
    // What an API server sends to pods through the tunnel comes from the router address of its node.
    let is_router = node.addresses.iter().any(|own| own.ip == address && own.kind == AddressKind::CiliumInternalIp);
    let has_api_server = || node.addresses.iter().any(|own| api_servers.contains(&own.ip));
    let is_api_server = api_servers.contains(&address) || (is_router && has_api_server());
    let kind = if is_api_server { ReservedIdentity::KubeApiserver } else { ReservedIdentity::RemoteNode };
    let label = |key: &str| match (key, node.labels.get(key)) {
        (keys::POLICY_CLUSTER, _) => Label::k8s(key, node.cluster.as_str()).ok(),
        (_, Some(value)) => Label::try_new(Label::NODE, key, value).ok(),
        (keys::HOSTNAME, None) => Label::try_new(Label::NODE, key, &node.name.to_string()).ok(),
        (_, None) => None,
    };
    selected.filter_map(label).chain(kind.labels().iter().cloned()).collect()
}
