//! Every fragment gets the verdict and the translation of its datagram.

use crate::{
    fixture::{CLIENT, DROP, FAMILIES, REDIRECT, SERVER, at, on_node},
    packet::{fragments, look, reassemble, udp},
    services::{frontend, serve, udp_of, vip},
};
use datapath::plan::service::Services;
use model::{Direction, PortProto, Protocol};

#[test]
fn fragments_are_judged_and_translated_by_the_ports_of_the_first() {
    on_node("fragments", |node| {
        node.allow(SERVER, Direction::Ingress, CLIENT, PortProto::new(53, Protocol::Udp));
        let mut services = Services::default();
        for family in FAMILIES {
            let (client, server) = (at(node.client_ip(family), 40_000), at(node.server_ip(family), 53));
            let front = at(vip(family), 80);
            serve(node, &mut services, &udp_of(frontend(front, &[server], &[])));
            let there = fragments(&udp(client, front), 1).map(|part| node.client_sends(&part));
            let back = fragments(&udp(server, client), 2).map(|part| node.server_sends(&part));
            assert!(there.iter().chain(&back).all(|run| run.action == REDIRECT));
            assert_eq!(look(&reassemble(there.map(|run| run.packet))).dst, server);
            assert_eq!(look(&reassemble(back.map(|run| run.packet))).src, front);
            for part in fragments(&udp(client, at(server.ip(), 54)), 3) {
                node.dropped(133, |node| node.client_sends(&part));
            }
        }
    });
}

#[test]
fn fragments_without_a_first_one_go_nowhere_and_only_so_many_wait() {
    on_node("early fragments", |node| {
        node.allow(SERVER, Direction::Ingress, 0, PortProto::new(0, Protocol::Any));
        for family in FAMILIES {
            let [first, later] = fragments(&udp(at(node.client_ip(family), 40_000), at(node.server_ip(family), 53)), 1);
            // Another pod cannot supply it.
            node.dropped(132, |node| node.server_sends(&first));
            let drops = node.counted(175);
            assert!((0..64).all(|_| node.client_sends(&later).action == DROP));
            assert_eq!(node.counted(175), drops, "those that wait are not counted as dropped");
            node.dropped(175, |node| node.client_sends(&later));
        }
    });
}
