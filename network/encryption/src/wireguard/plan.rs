//! Computes the peers of both devices, and through which one each node is reached.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use datapath::encryption::WIREGUARD_PORTS;
use ipnet::IpNet;
use model::{AddressKind, Node};

use super::device::{PeerConfig, View};
use super::key::PublicKey;
use super::keys_of;
use super::rotation::Phase;
use crate::Config;
use crate::obstacle::Obstacle;
use crate::peer::Peer;

pub(super) const MAIN: usize = 0;
pub(super) const SPARE: usize = 1;

/// Makes a device start a handshake, and repeat it until it succeeds. Otherwise a node whose first try came before its peer
/// knew it would wait five seconds, and nobody could tell a blocked port from an idle peer.
const FIRST_KEEPALIVE: u16 = 5;
/// For the other node of each pair. A try restarts the timers of both, so with equal times all later ones would cross, and fail.
const FIRST_KEEPALIVE_OF_OTHER: u16 = 7;

#[derive(Default)]
pub(super) struct Plan {
    pub(super) peers: [BTreeMap<PublicKey, PeerConfig>; 2],
    /// The device for each node.
    pub(super) ways: Vec<usize>,
}

/// For each node, why it cannot be a peer. Public keys are no secret, so another cluster could name one of ours to redirect
/// its packets.
pub(super) fn obstacles(
    config: &Config,
    own: PublicKey,
    main: &View<'_>,
    nodes: &[Arc<Node>],
) -> Vec<Option<Obstacle>> {
    let endpoint = |node: &Node| node.tunnel_ip_preferring(config.datapath.ipv6_underlay);
    let keys: Vec<_> = nodes.iter().map(|node| PublicKey::parse(&node.wireguard_pub_key)).collect();
    let rank = |key: &PublicKey, node: &Node| {
        let is_in_use = main.peers.get(key).and_then(|peer| peer.endpoint).map(|it| it.ip()) == endpoint(node);
        (node.cluster == config.own.cluster, is_in_use)
    };
    let mut owners = BTreeMap::new();
    for (at, key) in keys.iter().enumerate().filter_map(|(at, key)| Some((at, (*key)?))) {
        let owner = owners.entry(key).or_insert(at);
        if *owner != at && rank(&key, &nodes[at]) > rank(&key, &nodes[*owner]) {
            *owner = at;
        }
    }
    let obstacle = |(at, node): (usize, &Arc<Node>)| match keys[at] {
        None if node.wireguard_pub_key.is_empty() && node.encryption_key != 0 => Some(Obstacle::UsesIpsec),
        None if node.wireguard_pub_key.is_empty() => Some(Obstacle::DoesNotEncrypt),
        None => Some(Obstacle::DamagedKey),
        Some(key) if key == own || owners[&key] != at => Some(Obstacle::DuplicateKey),
        Some(_) => endpoint(node).is_none().then_some(Obstacle::NoAddress),
    };
    nodes.iter().enumerate().map(obstacle).collect()
}

/// `phase` is that of our own rotation.
pub(super) fn plan(config: &Config, phase: Option<Phase>, peers: &[Peer], views: &[View<'_>; 2]) -> Plan {
    let mut plan = Plan::default();
    let keepalive = config.options.wireguard_persistent_keepalive.as_secs() as u16;
    let keys: Vec<_> = peers.iter().map(keys_of).collect();
    // The record of a node that was replaced may still have the same addresses. The one that answered last is alive.
    let mut order: Vec<usize> = (0..peers.len()).collect();
    order.sort_by_cached_key(|at| {
        let handshake = keys[*at][MAIN].and_then(|key| views[MAIN].handshakes.get(&key));
        (peers[*at].node.cluster != config.own.cluster, std::cmp::Reverse(handshake))
    });
    let mut taken = [const { BTreeSet::new() }; 2];
    let floating = peers.iter().flat_map(|peer| peer.floating.iter().copied()).collect();
    plan.ways = vec![MAIN; peers.len()];
    for at in order {
        let (peer, [Some(main), spare]) = (&peers[at], keys[at]) else { continue };
        let goes_first = (&config.own.cluster, &config.own.name) < (&peer.node.cluster, &peer.node.name);
        let first_keepalive = if goes_first { FIRST_KEEPALIVE } else { FIRST_KEEPALIVE_OF_OTHER };
        let theirs = Phase::of(&peer.node);
        let spare = spare.filter(|key| (phase.is_some() || theirs.is_some()) && !plan.peers[SPARE].contains_key(key));
        // A handshake with its new key would tell a node that rotates too that it may come back to the key that we are about to drop.
        let both_rotate = phase == Some(Phase::Leaving) && theirs == Some(Phase::Returning);
        let is_held_back = both_rotate && spare.is_some() && !views[MAIN].peers.contains_key(&main);
        for (device, key) in [(MAIN, (!is_held_back).then_some(main)), (SPARE, spare)] {
            let Some(key) = key else { continue };
            let address = peer.node.tunnel_ip_preferring(config.datapath.ipv6_underlay);
            let wanted = PeerConfig {
                endpoint: address.map(|ip| SocketAddr::new(ip, WIREGUARD_PORTS[device])),
                allowed: allowed(config, peer, &floating).filter(|range| taken[device].insert(*range)).collect(),
                keepalive: if keepalive == 0 && !views[device].has_answered(&key) {
                    first_keepalive
                } else {
                    keepalive
                },
            };
            plan.peers[device].insert(key, wanted);
        }
        let is_leaving = [phase, theirs].contains(&Some(Phase::Leaving));
        let is_spare_up = spare.is_some_and(|key| views[SPARE].has_answered(&key));
        if is_held_back || (is_spare_up && (is_leaving || !views[MAIN].has_answered(&main))) {
            plan.ways[at] = SPARE;
        }
    }
    plan
}

/// A remote cluster's nodes have only its own addresses: `clustermesh` refuses the others. One of `all_floating` is only its holder's.
fn allowed<'a>(
    config: &Config,
    Peer { node, floating, .. }: &'a Peer,
    all_floating: &'a BTreeSet<IpAddr>,
) -> impl Iterator<Item = IpNet> + 'a {
    let is_native = config.datapath.native_routing;
    let addresses = node.addresses.iter().filter(move |it| is_native || it.kind != AddressKind::CiliumInternalIp);
    let pods = node.pod_cidrs().filter(move |range| is_native && range.bits() > 0);
    let fixed = addresses.map(|address| address.ip).filter(|ip| !all_floating.contains(ip));
    fixed.chain(floating.iter().copied()).map(IpNet::from).chain(pods.map(crate::net))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::tests::{config, node};

    fn with_key(cluster: &str, number: u8, key: u8) -> Arc<Node> {
        Arc::new(Node { wireguard_pub_key: PublicKey([key; 32]).to_string().into(), ..node(cluster, number, None) })
    }

    #[test]
    fn a_key_belongs_to_our_own_cluster_or_to_who_had_it_first() {
        let config = config(&["--enable-wireguard"]);
        let endpoint = Some(([192, 0, 2, 5], 51_871).into());
        let peers = [(PublicKey([5; 32]), PeerConfig { endpoint, ..PeerConfig::default() })].into();
        let view = View { peers: &peers, handshakes: &BTreeMap::new() };
        let nodes = [("a", 2, 3), ("east", 3, 3), ("a", 4, 5), ("west", 5, 5), ("west", 6, 1), ("west", 7, 0)];
        let found =
            obstacles(&config, PublicKey([1; 32]), &view, &nodes.map(|(at, number, key)| with_key(at, number, key)));
        assert_eq!(found.iter().map(Option::is_none).collect::<Vec<_>>(), [false, true, false, true, false, false]);
    }

    #[test]
    fn two_nodes_try_their_first_handshake_at_different_intervals() {
        let interval = |own, other| {
            let config = Config { own: node("east", own, None), ..config(&["--enable-wireguard"]) };
            let peer = Peer::new(&config, &config.own, with_key("east", other, 7), None);
            let view = View { peers: &BTreeMap::new(), handshakes: &BTreeMap::new() };
            plan(&config, None, &[peer], &[view, view]).peers[MAIN][&PublicKey([7; 32])].keepalive
        };
        assert_ne!(interval(1, 2), interval(2, 1));
    }

    /// Cilium's issue 46687: a node joins with the address of one whose record is still there.
    #[test]
    fn an_address_goes_to_the_key_that_answered_last() {
        let config = config(&["--enable-wireguard"]);
        let peers = [7, 8].map(|key| Peer::new(&config, &config.own, with_key("east", 2, key), None));
        for alive in [7, 8] {
            let handshakes = [7, 8].map(|key| (PublicKey([key; 32]), if key == alive { 200 } else { 100 })).into();
            let view = View { peers: &BTreeMap::new(), handshakes: &handshakes };
            let plan = plan(&config, None, &peers, &[view, view]);
            let holders: Vec<_> = plan.peers[MAIN].iter().filter(|(_, peer)| !peer.allowed.is_empty()).collect();
            assert_eq!((holders.len(), holders[0].0), (1, &PublicKey([alive; 32])));
        }
    }

    /// Regression: with the spare port closed, a reboot or a new node found no way.
    #[test]
    fn a_rotation_that_waits_keeps_no_new_peer_from_the_main_device() {
        let config = config(&["--enable-wireguard"]);
        let mut node = Arc::unwrap_or_clone(with_key("east", 2, 7));
        node.annotations.insert(crate::published::SPARE_KEY.to_owned(), PublicKey([8; 32]).to_string());
        let peer = Peer::new(&config, &config.own, Arc::new(node), None);
        let view = View { peers: &BTreeMap::new(), handshakes: &BTreeMap::new() };
        let plan = plan(&config, Some(Phase::Leaving), &[peer], &[view, view]);
        assert_eq!((plan.peers[MAIN].len(), plan.peers[SPARE].len(), plan.ways[0]), (1, 1, MAIN));
    }
}
