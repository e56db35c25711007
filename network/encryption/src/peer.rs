//! Another node, and how much of what is exchanged with it must be encrypted.

use std::net::IpAddr;
use std::sync::Arc;

use datapath::encryption::Protected;
use ipnet::IpNet;
use model::{AddressKind, ClusterName, FloatingCover, NewDefault, Node};

use crate::Config;
use crate::obstacle::Obstacle;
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
    pub(crate) obstacle: Option<Obstacle>,
    pub(crate) limits: Limits,
    /// What holds at any time, also while the two nodes begin to encrypt.
    pub(crate) floor: Limits,
    /// It is still reached in the clear, as before, because it is not certain yet that it can decrypt.
    pub(crate) is_waiting: bool,
    /// The [floating addresses](crate::floating) that count as its own.
    pub(crate) floating: Vec<IpAddr>,
}

impl Config {
    pub(crate) fn floating_cover(&self) -> FloatingCover {
        self.options.floating_cover(self.defaults, self.datapath.native_routing)
    }

    /// Whether the administrator has allowed packets in the clear with a cluster, by an option or by keeping older defaults.
    pub(crate) fn lets_be_clear(&self, cluster: &ClusterName) -> bool {
        let is_by_default = *cluster == self.own.cluster && !self.defaults.have(NewDefault::ClearOnlyByOption);
        is_by_default || self.options.encryption_clear_clusters.contains(cluster)
    }
}

/// Whether this node's options ask to encrypt what the two nodes themselves send each other.
pub(crate) fn expects_node_encryption(config: &Config, own: &Node, node: &Node) -> bool {
    scope(own) == Some("nodes") && !config.options.node_encryption_opt_out_labels.matches(&node.labels)
}

// === impl Limits ===

impl Limits {
    pub(crate) const CLEAR: Self = Self { sent: Protected::NOTHING, received: Protected::NOTHING };
    /// Those of a node without a row.
    pub(crate) const STRANGER: Self = Self { sent: Protected::PODS_AND_NODES, received: Protected::PODS_AND_NODES };
    const ALL: Self = Self { sent: Protected::ALL, received: Protected::ALL };

    /// How far the administrator's options allow packets in the clear with a node. Nothing else does.
    fn allowed_by_options(config: &Config, node: &Node) -> Self {
        let options = &config.options;
        let strict = |is_strict| if is_strict { Protected::PODS_AND_NODES } else { Protected::NOTHING };
        if !config.lets_be_clear(&node.cluster) {
            Self::STRANGER
        } else if node.cluster == config.own.cluster {
            Self {
                sent: strict(options.enable_encryption_strict_mode_egress),
                received: strict(options.enable_encryption_strict_mode_ingress),
            }
        } else {
            Self::CLEAR
        }
    }

    /// With a node that can decrypt. `own` is this node's record.
    fn encrypted(config: &Config, own: &Node, node: &Node) -> Self {
        // IPsec encrypts before the programs could give a client outside the node's address.
        if config.options.enable_ipsec && config.datapath.native_routing {
            return Self { sent: Protected::PODS, received: Protected::PODS };
        }
        let with_nodes = |both| if both { Protected::ALL } else { Protected::PODS_AND_NODES };
        let is_on = scope(own) == Some("nodes");
        match scope(node).map(|scope| with_nodes(is_on && scope == "nodes")) {
            Some(limit) => Self { sent: limit, received: limit },
            None => {
                Self { sent: with_nodes(is_on && node.encryption_key == WIREGUARD_KEY_ID), received: Protected::PODS }
            }
        }
    }

    /// The lower one in each direction.
    pub(crate) fn at_most(self, other: Self) -> Self {
        Self { sent: self.sent.min(other.sent), received: self.received.min(other.received) }
    }

    /// The higher one in each direction.
    pub(crate) fn at_least(self, other: Self) -> Self {
        Self { sent: self.sent.max(other.sent), received: self.received.max(other.received) }
    }
}

// === impl Peer ===

impl Peer {
    /// `own` is this node's record.
    pub(crate) fn new(config: &Config, own: &Node, node: Arc<Node>, obstacle: Option<Obstacle>) -> Self {
        let allowed = Limits::allowed_by_options(config, &node);
        let limits = match obstacle {
            None => Limits::encrypted(config, own, &node),
            Some(Obstacle::DoesNotEncrypt) if config.lets_be_clear(&node.cluster) => allowed,
            Some(_) if expects_node_encryption(config, own, &node) => Limits::ALL,
            Some(_) => Limits::STRANGER,
        };
        Self { node, obstacle, limits, floor: allowed.at_most(limits), is_waiting: false, floating: Vec::new() }
    }

    /// Whether packets to it may stay in the clear until it can decrypt.
    pub(crate) fn may_wait(&self) -> bool {
        self.obstacle.is_none() && self.floor.sent == Protected::NOTHING
    }

    pub(crate) fn name(&self) -> String {
        name(&self.node)
    }

    /// The addresses to which its tunnel and its encryption lead.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = IpAddr> + '_ {
        self.node.ips(AddressKind::InternalIp)
    }

    /// Those, and the others that it has on the underlay.
    pub(crate) fn all_addresses(&self) -> impl Iterator<Item = IpAddr> + '_ {
        self.addresses().chain(self.node.held_external_ips())
    }

    /// All that a route or a policy for it may lead to.
    pub(crate) fn destinations(&self) -> impl Iterator<Item = IpNet> + '_ {
        let pods = self.node.pod_cidrs().filter(|range| range.bits() > 0).map(crate::net);
        self.all_addresses().chain(self.floating.iter().copied()).map(IpNet::from).chain(pods)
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
        let store_ports = tokio::sync::watch::channel(Default::default()).1;
        Config {
            options,
            own: node("east", 1, None),
            datapath,
            pools: tokio::sync::watch::channel(Vec::new()).1,
            defaults: Default::default(),
            store_ports,
            state_dir,
            lib_dir,
        }
    }

    #[test]
    fn only_the_owner_allows_a_cluster_in_the_clear() {
        let limits = |word, own, other: Node, obstacle| {
            let config = config(&[&["--enable-wireguard"], &*Vec::from_iter(str::split(word, ' '))].concat());
            let limits = Peer::new(&config, &node("east", 1, Some(own)), Arc::new(other), obstacle).limits;
            (limits.sent, limits.received)
        };
        let (allow, none) = ("--encryption-clear-clusters=west", Some(Obstacle::DoesNotEncrypt));
        assert_eq!(limits(allow, "pods", node("west", 2, None), none), (0, 0));
        assert_eq!(limits(allow, "pods", node("north", 2, None), none), (2, 2));
        assert_eq!(limits(allow, "pods", node("west", 2, Some("pods")), None), (2, 2), "only while it has no key");
        assert_eq!(limits(allow, "pods", node("east", 2, None), none), (2, 2));
        assert_eq!(limits("--encryption-clear-clusters=east", "pods", node("east", 2, None), none), (0, 0));
        let strict = "--encryption-clear-clusters=east --enable-encryption-strict-mode-ingress";
        assert_eq!(limits(strict, "pods", node("east", 2, None), none), (0, 2));
        let older = Config { defaults: model::Defaults::V0_3, ..config(&["--enable-wireguard"]) };
        assert_eq!(Peer::new(&older, &older.own, Arc::new(node("east", 2, None)), none).limits, Limits::CLEAR);
        for fault in [Obstacle::DuplicateKey, Obstacle::DamagedKey, Obstacle::UsesIpsec] {
            assert_eq!(limits(allow, "pods", node("east", 2, None), Some(fault)), (2, 2), "{fault:?}");
            assert_eq!(limits(allow, "pods", node("west", 2, None), Some(fault)), (2, 2), "{fault:?}");
        }
        for fault in [Obstacle::DamagedKey, Obstacle::DoesNotEncrypt] {
            assert_eq!(limits("--encrypt-node", "nodes", node("east", 2, None), Some(fault)), (3, 3), "{fault:?}");
        }
        assert_eq!(limits("--encrypt-node", "nodes", node("east", 2, Some("nodes")), None), (3, 3));
        assert_eq!(limits("--encrypt-node", "nodes", node("east", 2, Some("pods")), None), (2, 2));
        assert_eq!(limits("--encrypt-node", "nodes", node("east", 2, None), None), (3, 1), "a node of Cilium");
    }
}
