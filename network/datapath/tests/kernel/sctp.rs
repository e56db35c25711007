//! SCTP through services, by packets made by hand.

use crate::{
    fixture::{CLIENT, FAMILIES, SERVER, at, on_node},
    packet::{look, quoted, sctp},
    services::{frontend, serve, vip},
};
use datapath::plan::service::Services;
use model::{Direction, PortProto, Protocol};

#[test]
fn ports_are_translated_and_the_crc_stays_right() {
    on_node("sctp", |node| {
        node.allow(SERVER, Direction::Ingress, CLIENT, PortProto::new(8000, Protocol::Sctp));
        let mut services = Services::default();
        for family in FAMILIES {
            let (client, server) = (at(node.client_ip(family), 40_000), at(node.server_ip(family), 8000));
            let (front, empty) = (at(vip(family), 80), at(vip(family), 81));
            for mut service in [frontend(front, &[server], &[]), frontend(empty, &[], &[])] {
                service.addr.proto = Protocol::Sctp;
                service.backends.iter_mut().for_each(|backend| backend.addr.proto = Protocol::Sctp);
                serve(node, &mut services, &service);
            }
            for size in [4, 20, 1236] {
                assert_eq!(look(&node.client_sends(&sctp(client, front, size)).packet).dst, server);
                assert_eq!(look(&node.server_sends(&sctp(server, client, size)).packet).src, front);
            }
            assert_eq!(quoted(&node.client_sends(&sctp(client, empty, 20)).packet), (empty.ip(), client, empty));
        }
    });
}
