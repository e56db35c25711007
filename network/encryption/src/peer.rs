//! Another node, and how much of what is exchanged with it must be encrypted.

use std::net::IpAddr;
use std::sync::Arc;

use datapath::encryption::Protected;
use model::{AddressKind, Node};

use crate::Config;
use crate::published::{SCOPE, WIREGUARD_KEY_ID};

/// What the options and both records ask for: limits of [`Protected`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Limits {
    pub(crate) sent: u8,
    pub(crate) received: u8,
}

#[derive(Debug, Clone)]
pub(crate) struct Peer {
    pub(crate) node: Arc<Node>,
    /// Why nothing can be encrypted for it.
    pub(crate) obstacle: Option<&'static str>,
    pub(crate) limits: Limits,
    /// It is still reached in the clear, as before, because it is not certain yet that it can decrypt.
    pub(crate) is_waiting: bool,
}

impl Limits {
    pub(crate) const CLEAR: Self = Self { sent: Protected::NOTHING, received: Protected::NOTHING };
    /// Those of a node without a row.
    pub(crate) const STRANGER: Self = Self { sent: Protected::PODS_AND_NODES, received: Protected::PODS_AND_NODES };
}

impl Peer {
    /// `own` is this node's record.
    pub(crate) fn new(config: &Config, own: &Node, node: Arc<Node>, obstacle: Option<&'static str>) -> Self {
        let Config { options, datapath, .. } = config;
        let strict = |is_strict| if is_strict { Protected::PODS_AND_NODES } else { Protected::NOTHING };
        let limits = match obstacle {
            Some(_) if node.cluster == own.cluster => Limits {
                sent: strict(options.enable_encryption_strict_mode_egress),
                received: strict(options.enable_encryption_strict_mode_ingress),
            },
            Some(_) if options.encryption_clear_clusters.contains(&node.cluster) => Limits::CLEAR,
            Some(_) => Limits::STRANGER,
            // IPsec encrypts before the programs could give a client outside the node's address.
            None if options.enable_ipsec && datapath.native_routing => {
                Limits { sent: Protected::PODS, received: Protected::PODS }
            }
            None => {
                let with_nodes = |both| if both { Protected::ALL } else { Protected::PODS_AND_NODES };
                let is_on = scope(own) == Some("nodes");
                match scope(&node).map(|scope| with_nodes(is_on && scope == "nodes")) {
                    Some(limit) => Limits { sent: limit, received: limit },
                    None => Limits {
                        sent: with_nodes(is_on && node.encryption_key == WIREGUARD_KEY_ID),
                        received: Protected::PODS,
                    },
                }
            }
        };
        Self { node, obstacle, limits, is_waiting: false }
    }

    pub(crate) fn name(&self) -> String {
        name(&self.node)
    }

    /// Its addresses on the underlay.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = IpAddr> + '_ {
        self.node.ips(AddressKind::InternalIp)
    }

    /// Whether packets to it are encrypted now.
    pub(crate) fn is_encrypted(&self) -> bool {
        self.obstacle.is_none() && !self.is_waiting
    }

    /// Whether packets to it leave in the clear now.
    pub(crate) fn is_clear(&self) -> bool {
        self.is_waiting || self.limits.sent == Protected::NOTHING
    }
}

pub(crate) fn name(node: &Node) -> String {
    format!("{}/{}", node.cluster, node.name)
}

pub(crate) fn scope(node: &Node) -> Option<&str> {
    node.annotations.get(SCOPE).map(String::as_str)
}

#[cfg(test)]
pub(crate) mod tests {
    use model::NodeAddress;

    use super::*;
    use crate::Options;

    /// Node `n` has the address 192.0.2.n and the pods 10.0.n.0/24.
    pub(crate) fn node(cluster: &str, number: u8, scope: Option<&str>) -> Node {
        let mut node = Node::new(format!("n{number}").parse().unwrap(), cluster.parse().unwrap(), Default::default());
        node.addresses.push(NodeAddress { kind: AddressKind::InternalIp, ip: [192, 0, 2, number].into() });
        node.ipv4_alloc_cidr = format!("10.0.{number}.0/24").parse().ok();
        node.annotations.extend(scope.map(|scope| (SCOPE.to_owned(), scope.to_owned())));
        node.encryption_key = WIREGUARD_KEY_ID;
        node
    }

    pub(crate) fn config(words: &[&str]) -> Config {
        let (options, mut datapath) = (Options::of_words(words).unwrap(), datapath::Config::new("/nowhere"));
        options.apply(&mut datapath).unwrap();
        datapath.router_ipv4 = Some([10, 0, 1, 1].into());
        let (state_dir, lib_dir) = Default::default();
        Config { options, own: node("east", 1, None), datapath, pools: Vec::new(), state_dir, lib_dir }
    }

    #[test]
    fn only_the_owner_allows_a_cluster_in_the_clear() {
        let limits = |word, own, other: Node, obstacle| {
            let config = config(&["--enable-wireguard", word]);
            let limits = Peer::new(&config, &node("east", 1, Some(own)), Arc::new(other), obstacle).limits;
            (limits.sent, limits.received)
        };
        let (allow, none) = ("--encryption-clear-clusters=west", Some("no key"));
        assert_eq!(limits(allow, "pods", node("west", 2, None), none), (0, 0));
        assert_eq!(limits(allow, "pods", node("north", 2, None), none), (2, 2));
        assert_eq!(limits(allow, "pods", node("west", 2, Some("pods")), None), (2, 2), "only while it has no key");
        assert_eq!(limits(allow, "pods", node("east", 2, None), none), (0, 0));
        assert_eq!(limits("--enable-encryption-strict-mode-ingress", "pods", node("east", 2, None), none), (0, 2));
        assert_eq!(limits("--encrypt-node", "nodes", node("east", 2, Some("nodes")), None), (3, 3));
        assert_eq!(limits("--encrypt-node", "nodes", node("east", 2, Some("pods")), None), (2, 2));
        assert_eq!(limits("--encrypt-node", "nodes", node("east", 2, None), None), (3, 1), "a node of Cilium");
    }
}
