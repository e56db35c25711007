//! The addresses at a node's own card that its record lacks, such as those of keepalived.
//!
//! Other nodes take them for hosts outside the mesh: one may move to another node while the store is down, and its packets must follow.
//! But the node's answers from there take WireGuard, so its peers must accept them as sources. With node encryption it would drop
//! their clear packets, so then their routes lead into WireGuard, too.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipnet::IpNet;
use model::Node;

use crate::net;
use crate::peer::Peer;

pub(crate) const ANNOTATION: &str = "causeway/other-addresses";
/// As many as have node ports.
const MOST: usize = 32;

/// `held` are all of this node, each with its device.
pub(crate) fn of_own(own: &Node, held: &[(u32, IpAddr)]) -> Vec<IpAddr> {
    let is_recorded = |ip: IpAddr| own.addresses.iter().any(|address| address.ip == ip);
    let internal: BTreeSet<IpAddr> = own.ips(model::AddressKind::InternalIp).collect();
    let is_beside_one = |device: u32, ip: IpAddr| {
        held.iter().any(|(at, other)| *at == device && other.is_ipv4() == ip.is_ipv4() && internal.contains(other))
    };
    let others = held.iter().filter(|(device, ip)| !is_recorded(*ip) && is_beside_one(*device, *ip));
    others.map(|(_, ip)| *ip).take(MOST).collect()
}

/// Gives each peer those that it publishes, except any that would let it speak for this node, another one, or a pod.
pub(crate) fn admit(peers: &mut [Peer], own: &Node, held: impl Iterator<Item = IpAddr>) {
    if !peers.iter().any(|peer| peer.node.annotations.contains_key(ANNOTATION)) {
        return;
    }
    let mut known: Vec<IpNet> = held.map(IpNet::from).collect();
    for node in peers.iter().map(|peer| &*peer.node).chain([own]) {
        known.extend(node.addresses.iter().map(|address| IpNet::from(address.ip)));
        known.extend(node.pod_cidrs().map(net));
    }
    let mut known = IpNet::aggregate(&known);
    known.sort();
    let is_known = |ip: &IpAddr| {
        let before = &known[..known.partition_point(|range| range.network() <= *ip)];
        before.last().is_some_and(|range| range.contains(ip))
    };
    for peer in peers {
        let published = peer.node.annotations.get(ANNOTATION).into_iter().flat_map(|list| list.split(',').take(MOST));
        peer.other_addresses = published.filter_map(|text| text.parse().ok()).filter(|ip| !is_known(ip)).collect();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::peer::tests::{config, node};

    #[test]
    fn a_node_may_send_from_no_address_of_another_node_or_of_a_pod() {
        let config = config(&["--enable-wireguard"]);
        let third = node("east", 3, Some("pods"));
        let of_pod = third.pod_cidrs().next().unwrap().addr();
        let mut second = node("west", 2, Some("pods"));
        let claimed = format!("192.0.2.1,192.0.2.3,{of_pod},198.51.100.1,198.51.100.2,nonsense");
        second.annotations.insert(ANNOTATION.to_owned(), claimed);
        let mut peers = [second, third].map(|node| Peer::new(&config, &config.own, Arc::new(node), None));
        admit(&mut peers, &config.own, [[198, 51, 100, 1].into()].into_iter());
        assert_eq!(peers[0].other_addresses, [IpAddr::from([198, 51, 100, 2])]);
    }
}
