//! Which packets skip the tunnel's device and the host's stack. All others must be left as they are.

use crate::{
    cards::{Cards, NODES, TUNNEL_HEADERS, address, past_the_stack, tunnelled},
    fixture::{
        CLIENT, FAMILIES, NEXT, Node, PASS, REDIRECT, REMOTE, V4, at, on_node_with, remote_ip, tcp_port, world_ip,
    },
    packet::{ACK, echo, fix_header, fragments, frame, ip, look, tcp, udp},
};
use datapath::{Program, tunnel::TunnelDetour};
use ebpf_abi::Reason;
use model::Direction;
use std::time::Duration;

/// The outer source of the client's packet; `None` if that is left to the device.
fn source(node: &mut Node, packet: &[u8]) -> Option<[u8; 4]> {
    let run = node.client_sends(packet);
    assert_eq!(run.action, REDIRECT);
    assert!(run.packet.ends_with(&frame(packet)));
    (run.packet != frame(packet)).then(|| run.packet[26..30].try_into().unwrap())
}

#[test]
fn the_next_packet_follows_a_changed_route_address_or_mtu() {
    on_node_with("routes", past_the_stack, |node| {
        let mut cards = Cards::add(node);
        for family in FAMILIES {
            let (client, remote) = (at(node.client_ip(family), 40_000), at(remote_ip(family), 8000));
            let l4 = [&udp(client, remote)[[20, 40][family]..], &[0; 1300]].concat();
            let packet = ip(client.ip(), remote.ip(), 17, &l4);
            let fits = (packet.len() + TUNNEL_HEADERS) as u32;
            for (card, mtu, network) in [(0, fits, Some(77)), (0, fits - 1, None), (1, fits, Some(78))] {
                cards.route("192.168.77.2/32", card, Some(mtu));
                (0..4).for_each(|_| assert_eq!(source(node, &packet), network.map(|it| [192, 168, it, 1])));
            }
            let [first, second] = cards.devices.clone();
            cards
                .uplinks
                .set_devices(&[first.clone(), datapath::Uplink { ipv4: Some([192, 168, 78, 7].into()), ..second }])
                .unwrap();
            assert_eq!(source(node, &packet), Some([192, 168, 78, 7]));
            cards.uplinks.set_devices(&[first]).unwrap();
            assert_eq!(source(node, &packet), None, "the card is not served");
            cards.uplinks.set_devices(&cards.devices).unwrap();
            for other in [echo(client.ip(), remote.ip(), true, 1), fragments(&packet, 1)[0].clone()] {
                assert_eq!(source(node, &other), None);
            }
        }
        let packet = udp(at(node.client_ip(V4), 40_000), at(remote_ip(V4), 8000));
        assert!(source(node, &packet).is_some());
        TunnelDetour::open(&node.datapath.config().bpf_root).unwrap().extend(Duration::from_secs(9)).unwrap();
        assert_eq!(source(node, &packet), None);
    });
}

#[test]
fn only_intact_packets_of_known_nodes_skip_the_hosts_firewall() {
    on_node_with("arrivals", past_the_stack, |node| {
        let [card, other_card] = Cards::add(node).devices.map(|device| device.index);
        node.allow(CLIENT, Direction::Ingress, REMOTE, tcp_port(80));
        let (remote, client) = (at(remote_ip(V4), 40_000), at(node.client_ip(V4), 80));
        let good = tunnelled(NODES[0], REMOTE, &tcp(remote, client, ACK));
        for _ in 0..4 {
            let seen = look(&node.run(Program::NetdevIn, &good, card, 0).packet);
            assert_eq!((&seen.macs[..6], seen.src, seen.dst, seen.ttl), (&node.client.mac.0[..], remote, client, 63));
        }
        let changes = [
            ("for another MAC address", 5, 9),
            ("marked as congested", 15, 3),
            ("of another length", 17, 1),
            ("a fragment", 20, 0x20),
            ("from a stranger", 29, 8),
            ("for another host", 33, 8),
            ("of another length of UDP", 39, 1),
            ("with a checksum of UDP", 41, 1),
            ("with an extension of VXLAN", 42, 0x80),
            ("with reserved bits", 49, 1),
            ("for no pod", 83, 0x40),
            ("with a wrong checksum", 25, 1),
        ];
        for (what, at, bits) in changes {
            let mut sent = good.clone();
            sent[at] ^= bits;
            if at != 25 {
                fix_header(&mut sent[14..]);
            }
            let run = node.run(Program::NetdevIn, &sent, card, 0);
            assert_eq!((run.action, run.packet), (NEXT, sent), "{what}");
        }
        assert_eq!(node.run(Program::NetdevIn, &good, other_card, 0).action, NEXT, "not on the way back");
        for (vni, reason) in [(1, Reason::INVALID_IDENTITY), (REMOTE + 1, Reason::POLICY_DENIED)] {
            let sent = tunnelled(NODES[0], vni, &tcp(remote, client, ACK));
            node.dropped(reason.0, |node| node.run(Program::NetdevIn, &sent, card, 0));
        }
    });
}

#[test]
fn masqueraded_flows_skip_the_stack_and_strangers_do_not() {
    on_node_with("host routing", past_the_stack, |node| {
        let card = Cards::add(node).devices[0].index;
        for family in FAMILIES {
            let (client, server) = (at(node.client_ip(family), 40_000), at(world_ip(family), 443));
            assert_eq!(node.run(Program::NetdevIn, &frame(&tcp(server, client, ACK)), card, 0).action, NEXT);
            for _ in 0..4 {
                let sent = node.client_sends(&tcp(client, server, ACK));
                let seen = look(&node.run(Program::NetdevOut, &sent.packet, card, 0).packet);
                assert_eq!((sent.action, seen.src.ip(), seen.ttl), (REDIRECT, address(0, family, 1), 63));
                let reply = node.run(Program::NetdevIn, &frame(&tcp(server, seen.src, ACK)), card, 0);
                let seen = look(&reply.packet);
                assert_eq!((reply.action, seen.dst, seen.ttl), (REDIRECT, client, 63));
            }
            let mut last_hop = tcp(client, server, ACK);
            last_hop[[8, 7][family]] = 1;
            assert_eq!(node.client_sends(&last_hop).action, PASS, "the stack answers traceroute");
        }
    });
}
