//! Finds the node's own [floating addresses](FloatingAddress), and decides which of its peers has each of the others.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;
use model::{AddressKind, FloatingAddress, Node};

use crate::net;
use crate::peer::Peer;

/// Of each family.
const MOST_UNPUBLISHED: usize = 64;

/// The addresses beside the node's internal ones that its record lacks, and the ExternalIPs there that move between the nodes of its
/// cluster. `held` are all that it has, each with its device.
pub(crate) fn of_own(own: &Node, held: &[(u32, IpAddr)], peers: &[Peer]) -> BTreeSet<IpAddr> {
    let internal: BTreeSet<IpAddr> = own.ips(AddressKind::InternalIp).collect();
    let cards: BTreeSet<u32> = held.iter().filter(|(_, ip)| internal.contains(ip)).map(|(card, _)| *card).collect();
    let beside = held.iter().filter(|(card, _)| cards.contains(card)).map(|(_, ip)| *ip);
    let served = beside.filter(|ip| has_family(own, ip.is_ipv6()) && !ip.is_loopback());
    let is_of_peer = |ip: IpAddr| {
        let mut nodes = peers.iter().map(|peer| &peer.node).filter(|node| node.cluster == own.cluster);
        nodes.any(|node| {
            node.ips(AddressKind::ExternalIp).chain(node.floating_addresses().map(|it| it.ip)).any(|it| it == ip)
        })
    };
    let floats = |ip: &IpAddr| {
        let mut recorded = own.addresses.iter().filter(|recorded| recorded.ip == *ip);
        recorded.all(|recorded| recorded.kind == AddressKind::ExternalIp && is_of_peer(*ip))
    };
    served.filter(floats).collect()
}

/// The other addresses of the node, which its peers do not know. Masquerading takes the first of a family, and kube-proxy's IPVS adds thousands.
pub(crate) fn unpublished(own: &Node, floating: &[FloatingAddress], held: &[(u32, IpAddr)]) -> Vec<IpAddr> {
    let is_published = |ip: &IpAddr| {
        own.addresses.iter().any(|recorded| recorded.ip == *ip)
            || floating.iter().any(|address| address.ip == *ip)
            || own.pod_cidrs().any(|range| range.contains(*ip))
    };
    let others = held.iter().map(|(_, ip)| *ip).filter(|ip| !ip.is_loopback() && !is_published(ip));
    let ipv4 = others.clone().filter(IpAddr::is_ipv4).take(MOST_UNPUBLISHED);
    ipv4.chain(others.filter(IpAddr::is_ipv6).take(MOST_UNPUBLISHED)).collect()
}

/// Whether the node or its pods have addresses of a family. The record may lack one for the node itself.
pub(crate) fn has_family(own: &Node, is_ipv6: bool) -> bool {
    let mut addresses = own.ips(AddressKind::InternalIp).chain(own.ips(AddressKind::CiliumInternalIp));
    addresses.any(|ip| ip.is_ipv6() == is_ipv6)
}

/// What to publish after `before`. A new address is later than any other node has it, whatever the clocks say.
/// Those that are closed go before other new ones, because pods do not reach them while no record has them.
pub(crate) fn dated(
    held: &BTreeSet<IpAddr>,
    before: &[FloatingAddress],
    peers: &[Peer],
    is_closed: impl Fn(IpAddr) -> bool,
    now_ms: u64,
) -> Vec<FloatingAddress> {
    let new = |ip: IpAddr| {
        let claims = peers.iter().flat_map(|peer| peer.node.floating_addresses()).filter(|claim| claim.ip == ip);
        FloatingAddress { ip, since: claims.map(|claim| claim.since.saturating_add(1)).fold(now_ms, u64::max) }
    };
    let kept = before.iter().copied().filter(|address| held.contains(&address.ip));
    let published: BTreeSet<IpAddr> = before.iter().map(|address| address.ip).collect();
    let mut added: Vec<IpAddr> = held.difference(&published).copied().collect();
    added.sort_by_key(|ip| !is_closed(*ip));
    kept.chain(added.into_iter().map(new)).take(FloatingAddress::MOST).collect()
}

/// Gives each peer those that it holds, except any that would let it speak for this node, another one, or a pod. ExternalIPs move
/// within a cluster. The ipcache chooses among several holders in the same way.
pub(crate) fn admit(peers: &mut [Peer], own: &Node, held: impl Iterator<Item = IpAddr>) {
    let mut holders = BTreeMap::new();
    for (at, peer) in peers.iter().enumerate() {
        for FloatingAddress { ip, since } in peer.node.floating_addresses() {
            let claim = (peer.node.source, since, at);
            holders.entry(ip).and_modify(|best| *best = claim.max(*best)).or_insert(claim);
        }
    }
    if holders.is_empty() {
        return;
    }
    let mut known: Vec<IpNet> = held.map(IpNet::from).collect();
    for node in peers.iter().map(|peer| &*peer.node).chain([own]) {
        let is_held_in_cluster =
            |ip| holders.get(&ip).is_some_and(|(_, _, at)| peers[*at].node.cluster == node.cluster);
        let fixed = node.addresses.iter().filter(|it| it.kind != AddressKind::ExternalIp || !is_held_in_cluster(it.ip));
        known.extend(fixed.map(|address| IpNet::from(address.ip)));
        known.extend(node.pod_cidrs().map(net));
    }
    let mut known = IpNet::aggregate(&known);
    known.sort();
    let is_known = |ip: &IpAddr| {
        let before = &known[..known.partition_point(|range| range.network() <= *ip)];
        before.last().is_some_and(|range| range.contains(ip))
    };
    for (ip, (_, _, at)) in holders.into_iter().filter(|(ip, _)| !is_known(ip)) {
        peers[at].floating.push(ip);
    }
}

/// An address whose holder keeps it against a later one, because a remote cluster takes nothing from the own one.
pub(crate) struct Contested<'a> {
    pub(crate) ip: IpAddr,
    pub(crate) holder: &'a Peer,
    pub(crate) later: &'a Peer,
}

/// The first one, after [`admit`].
pub(crate) fn contested(peers: &[Peer]) -> Option<Contested<'_>> {
    let claims = || peers.iter().flat_map(|peer| peer.node.floating_addresses().map(move |claim| (peer, claim)));
    let admitted = claims().filter(|(peer, claim)| peer.floating.contains(&claim.ip));
    let holders: BTreeMap<_, _> = admitted.map(|(peer, claim)| (claim.ip, (peer, claim.since))).collect();
    claims().find_map(|(later, FloatingAddress { ip, since })| {
        let (holder, _) = holders.get(&ip).filter(|(_, held_since)| *held_since < since)?;
        (holder.node.cluster != later.node.cluster).then_some(Contested { ip, holder, later })
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::peer::tests::{config, node};

    fn peer(number: u8, claimed: &str) -> Peer {
        let config = config(&["--enable-wireguard"]);
        let mut node = node("east", number, Some("pods"));
        node.annotations.insert(FloatingAddress::ANNOTATION.to_owned(), claimed.to_owned());
        Peer::new(&config, &config.own, Arc::new(node), None)
    }

    #[test]
    fn an_address_of_the_pods_family_floats_even_if_the_node_has_recorded_none() {
        let ip = |text: &str| text.parse::<IpAddr>().unwrap();
        let held = [(2, ip("192.0.2.1")), (2, ip("fd77::1")), (2, ip("127.0.0.1")), (3, ip("fd78::1"))];
        let mut own = node("east", 1, None);
        assert!(of_own(&own, &held, &[]).is_empty());
        own.addresses.push(model::NodeAddress { kind: AddressKind::CiliumInternalIp, ip: ip("fd00::1") });
        assert_eq!(of_own(&own, &held, &[]), [ip("fd77::1")].into());
    }

    #[test]
    fn a_node_may_send_from_no_address_of_another_node_or_of_a_pod() {
        let claimed = "192.0.2.1@1,192.0.2.3@1,10.0.3.7@1,198.51.100.1@1,198.51.100.2@1,nonsense";
        let mut peers = [peer(2, claimed), peer(3, "")];
        admit(&mut peers, &node("east", 1, None), [[198, 51, 100, 1].into()].into_iter());
        assert_eq!(peers[0].floating, [IpAddr::from([198, 51, 100, 2])]);
    }

    #[test]
    fn an_external_address_floats_only_within_its_cluster() {
        let ip = IpAddr::from([198, 51, 100, 1]);
        let mut own = node("east", 1, None);
        own.addresses.push(model::NodeAddress { kind: AddressKind::ExternalIp, ip });
        let held = [(2, [192, 0, 2, 1].into()), (2, ip)];
        let mut peers = [peer(2, "198.51.100.1@1")];
        assert_eq!([&peers[..], &[]].map(|peers| of_own(&own, &held, peers).len()), [1, 0]);
        admit(&mut peers, &own, [].into_iter());
        assert_eq!(peers[0].floating, [ip]);

        own.cluster = "west".parse().unwrap();
        let mut peers = [peer(2, "198.51.100.1@1")];
        admit(&mut peers, &own, [].into_iter());
        assert!(peers[0].floating.is_empty());
    }

    #[test]
    fn the_latest_holder_has_an_address_even_if_its_clock_is_behind() {
        let ip = IpAddr::from([198, 51, 100, 1]);
        let mut peers = [peer(2, "198.51.100.1@900"), peer(3, "198.51.100.1@800")];
        admit(&mut peers, &node("east", 1, None), [].into_iter());
        assert!(peers[0].floating == [ip] && peers[1].floating.is_empty());
        let own = dated(&[ip].into(), &[], &peers, |_| false, 5);
        assert_eq!(own, [FloatingAddress { ip, since: 901 }]);
        assert_eq!(dated(&[ip].into(), &own, &peers, |_| false, 1000), own);
    }

    #[test]
    fn an_agent_that_starts_with_too_many_addresses_publishes_the_same_again() {
        let held: BTreeSet<_> = (0..=FloatingAddress::MOST as u32).map(|it| IpAddr::from(it.to_be_bytes())).collect();
        let published = dated(&held, &[], &[], |ip| !ip.is_unspecified(), 5);
        assert!(published.iter().map(|address| &address.ip).eq(held.iter().skip(1)));
    }

    #[test]
    fn a_later_holder_of_another_cluster_is_named() {
        let mut peers = [peer(2, "198.51.100.1@800"), peer(3, "198.51.100.1@900")];
        let admitted = |peers: &mut [Peer]| {
            peers.iter_mut().for_each(|peer| peer.floating.clear());
            admit(peers, &node("east", 1, None), [].into_iter());
            contested(peers).map(|it| [it.holder.name(), it.later.name()])
        };
        assert_eq!(admitted(&mut peers), None);
        Arc::make_mut(&mut peers[0].node).source = model::Source::Kvstore;
        Arc::make_mut(&mut peers[1].node).source = model::Source::ClusterMesh;
        Arc::make_mut(&mut peers[1].node).cluster = "west".parse().unwrap();
        assert_eq!(admitted(&mut peers), Some([peers[0].name(), peers[1].name()]));
    }
}
