//! Gives the fixture's node two network cards, with routes and neighbours, for the paths that skip the host's stack.

use crate::{
    fixture::{FAMILIES, Node, emulated},
    packet::{NODE_MAC, POD_MAC, frame, ip},
};
use datapath::{Config, Uplink, Uplinks};
use netlink::{Mac, Netlink, PeerSpec, Route, VethSpec};
use std::net::{IpAddr, Ipv4Addr};

/// The node of the fixture's remote pod, and a third one. The first card leads to both.
pub(crate) const NODES: [Ipv4Addr; 2] = [Ipv4Addr::new(192, 168, 77, 2), Ipv4Addr::new(192, 168, 77, 3)];
pub(crate) const TUNNEL_HEADERS: usize = 50;

pub(crate) struct Cards {
    pub(crate) devices: [Uplink; 2],
    pub(crate) uplinks: Uplinks,
}

pub(crate) fn past_the_stack(config: &mut Config) {
    (config.replaces_kube_proxy, config.masquerade.ipv4, config.masquerade.ipv6) = (true, true, true);
    (config.encapsulates, config.host_routing) = (true, true);
}

/// An address in a card's network. The node has 1, and the router 9.
pub(crate) fn address(card: usize, family: usize, host: u8) -> IpAddr {
    let network = 77 + card;
    [format!("192.168.{network}.{host}"), format!("fd{network}::{host}")][family].parse().unwrap()
}

/// A frame of the tunnel to the first card.
pub(crate) fn tunnelled(from: Ipv4Addr, vni: u32, packet: &[u8]) -> Vec<u8> {
    let udp = [50_000, 8472, 30 + packet.len() as u16, 0, 0x0800, 0].map(u16::to_be_bytes).concat();
    let payload = [&udp[..], &(vni << 8).to_be_bytes(), &frame(packet)].concat();
    let mut outer = ip(from.into(), address(0, 0, 1), 17, &payload);
    outer[26..28].fill(0);
    frame(&outer)
}

impl Cards {
    pub(crate) fn add(node: &mut Node) -> Self {
        let devices = [0, 1].map(|card| add_card(node, card));
        NODES.iter().for_each(|ip| node.announce(&ip.to_string(), 6, None));
        let mut cards = Self { devices, uplinks: node.datapath.uplinks().unwrap() };
        cards.uplinks.set_devices(&cards.devices).unwrap();
        ["0.0.0.0/0", "::/0"].into_iter().for_each(|all| cards.route(all, 0, None));
        if emulated() {
            // New cards send MLD reports. On Linux 5.10 those can interrupt a test run, unlike a real one, and use its scratch space.
            std::thread::sleep(std::time::Duration::from_secs(5));
        }
        cards
    }

    /// Leads a range to a card's router.
    pub(crate) fn route(&self, range: &str, card: usize, mtu: Option<u32>) {
        let via = address(card, range.contains(':').into(), 9);
        let route = Route { mtu, ..Route::via(range.parse().unwrap(), self.devices[card].index, via) };
        Netlink::open().unwrap().ensure_route(&route).unwrap();
    }
}

fn add_card(node: &mut Node, card: usize) -> Uplink {
    let (mut nl, name, wire) = (Netlink::open().unwrap(), format!("card{card}"), format!("wire{card}"));
    let host = PeerSpec { name: &name, mac: Some(Mac(NODE_MAC)), ..PeerSpec::default() };
    nl.create_veth(&VethSpec { host, peer: PeerSpec { name: &wire, ..PeerSpec::default() } }).unwrap();
    let [index, wire] = [&name, &wire].map(|name| nl.link(name).unwrap().index);
    nl.set_up(index).and(nl.set_up(wire)).unwrap();
    let own = FAMILIES.map(|family| address(card, family, 1).to_string());
    for family in FAMILIES {
        nl.ensure_address(index, format!("{}/{}", own[family], [24, 64][family]).parse().unwrap()).unwrap();
        node.announce(&own[family], 1, None);
        for host in [2, 3, 9] {
            nl.ensure_neighbour(index, address(card, family, host), Mac(POD_MAC)).unwrap();
        }
    }
    let (ipv4, ipv6) = (own[0].parse().ok(), own[1].parse().ok());
    Uplink { index, name, has_ethernet: true, is_bridge: false, ipv4, ipv6, has_router: true, needs_xdp: false }
}
