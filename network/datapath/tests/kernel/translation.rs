//! What a translation must also get right: ICMP errors, colliding ports, affinity, and the sums of network cards.

use crate::{
    fixture::{CLIENT, FAMILIES, Node, REDIRECT, SERVER, V4, at, on_node, on_node_with, remote_ip, world_ip},
    packet::{ACK, RST, SYN, bare_syn, echo, frame, look, quoted, tcp, udp, unreachable},
    services::{frontend, serve, udp_of, vip},
};
use datapath::{MapId, Program, conntrack, kernel::Kernel, plan::service::Services};
use ebpf_abi::{AffinityEntry, Plain};
use model::{Direction, PortProto, Protocol};
use std::{collections::BTreeSet, net::SocketAddr};
use tables::Frontend;

fn open(node: &mut Node) -> Services {
    node.allow(SERVER, Direction::Ingress, CLIENT, PortProto::new(8000, Protocol::Udp));
    node.allow(SERVER, Direction::Ingress, CLIENT, PortProto::new(8000, Protocol::Tcp));
    Services::default()
}

#[test]
fn each_end_gets_icmp_errors_with_the_addresses_that_it_knows() {
    on_node("errors of services", |node| {
        let mut services = open(node);
        for (family, is_own_backend) in FAMILIES.into_iter().flat_map(|family| [(family, false), (family, true)]) {
            let client = at(node.client_ip(family), 40_000 + u16::from(is_own_backend));
            let server = at(if is_own_backend { client.ip() } else { node.server_ip(family) }, 8000);
            let server_sends = if is_own_backend { Node::client_sends } else { Node::server_sends };
            // The second flow also gets another source port.
            for front in [80, 81].map(|port| at(vip(family), port)) {
                serve(node, &mut services, &udp_of(frontend(front, &[server], &[])));
                let seen = look(&node.client_sends(&udp(client, front)).packet).src;
                assert_eq!(seen.port() == client.port(), front.port() == 80);
                let run = server_sends(node, &unreachable(server.ip(), seen.ip(), &udp(seen, server)));
                assert_eq!((run.action, quoted(&run.packet)), (REDIRECT, (front.ip(), client, front)));
                let run = node.client_sends(&unreachable(client.ip(), front.ip(), &udp(front, client)));
                assert_eq!((run.action, quoted(&run.packet)), (REDIRECT, (seen.ip(), server, seen)));
                if !is_own_backend {
                    let error = frame(&unreachable(world_ip(family), seen.ip(), &udp(seen, server)));
                    let run = node.run(Program::LxcOut, &error, node.client.host_ifindex, 0);
                    assert_eq!(quoted(&run.packet), (world_ip(family), client, front), "a router keeps its address");
                }
            }
        }
    });
}

#[test]
fn flows_from_one_port_to_one_backend_stay_apart() {
    on_node("colliding ports", |node| {
        let mut services = open(node);
        for family in FAMILIES {
            let server = at(node.server_ip(family), 8000);
            let mut targets = [at(vip(family), 80), at(vip(family), 81), server];
            targets[..2].iter().for_each(|front| serve(node, &mut services, &frontend(*front, &[server], &[])));
            for port in 6300..6303 {
                targets.rotate_left(1);
                let client = at(node.client_ip(family), port);
                let seen = targets.map(|to| look(&node.client_sends(&tcp(client, to, SYN)).packet).src);
                assert_eq!((seen[0], BTreeSet::from(seen).len()), (client, 3));
                for (to, seen) in targets.into_iter().zip(seen) {
                    assert_eq!(look(&node.client_sends(&tcp(client, to, SYN)).packet).src, seen, "sent again");
                    let reply = look(&node.server_sends(&tcp(server, seen, SYN | ACK)).packet);
                    assert_eq!((reply.src, reply.dst), (to, client));
                    assert_eq!(look(&node.client_sends(&tcp(client, to, ACK)).packet).src, seen);
                }
            }
        }
    });
}

/// Regression: the requests passed as replies to the stray datagram, so all answers kept the backend's address.
#[test]
fn a_stray_datagram_of_the_backend_does_not_take_over_a_flow_to_its_service() {
    on_node("stray datagram", |node| {
        let mut services = open(node);
        node.allow(CLIENT, Direction::Ingress, SERVER, PortProto::new(40_000, Protocol::Udp));
        for family in FAMILIES {
            let client = at(node.client_ip(family), 40_000);
            let backend = at(node.server_ip(family), 8000);
            let front = at(vip(family), 80);
            serve(node, &mut services, &udp_of(frontend(front, &[backend], &[])));
            assert_eq!(node.server_sends(&udp(backend, client)).action, REDIRECT);
            let seen = look(&node.client_sends(&udp(client, front)).packet).src;
            for _ in 0..2 {
                let answer = look(&node.server_sends(&udp(backend, seen)).packet);
                assert_eq!((answer.src, answer.dst), (front, client));
                assert_eq!(look(&node.client_sends(&udp(client, front)).packet).src, seen);
            }
            assert_eq!(look(&node.client_sends(&udp(client, backend)).packet).src, client, "the other flow goes on");
        }
    });
}

/// Regression: one in 32,768 such flows drew its own port, and got the answers from the backend's address.
#[test]
fn a_flow_that_needs_another_port_never_draws_its_own() {
    on_node("drawn ports", |node| {
        let mut services = open(node);
        node.allow(CLIENT, Direction::Ingress, SERVER, PortProto::new(40_000, Protocol::Udp));
        let (client, backend, front) = (at(node.client_ip(V4), 40_000), at(node.server_ip(V4), 8000), at(vip(V4), 80));
        serve(node, &mut services, &udp_of(frontend(front, &[backend], &[])));
        let (stray, request) = (udp(backend, client), udp(client, front));
        // --long: 300,000 drawn ports instead of 300, which is enough to meet each one.
        for _ in 0..std::env::var_os("CAUSEWAY_TEST_LONG").map_or(300, |_| 300_000) {
            node.server_sends(&stray);
            assert_ne!(look(&node.client_sends(&request).packet).src, client);
            conntrack::delete_flows_of(&mut node.kernel, &[client.ip()]).unwrap();
        }
    });
}

#[test]
fn a_service_without_backends_refuses_and_every_service_answers_pings() {
    on_node("answers", |node| {
        let mut services = Services::default();
        for family in FAMILIES {
            let (client, front) = (at(node.client_ip(family), 40_000), at(vip(family), 80));
            serve(node, &mut services, &frontend(front, &[], &[]));
            serve(node, &mut services, &udp_of(frontend(front, &[], &[])));
            let reset = node.client_sends(&tcp(client, front, SYN));
            assert_eq!((reset.action, look(&reset.packet).src, look(&reset.packet).dst), (REDIRECT, front, client));
            assert_eq!(reset.packet[reset.packet.len() - 12..][..6], [0, 0, 0, 2, 0x50, RST | ACK]);
            node.dropped(158, |node| node.client_sends(&tcp(client, front, RST)));
            assert_eq!(quoted(&node.client_sends(&udp(client, front)).packet), (front.ip(), client, front));
            let reply = node.client_sends(&echo(client.ip(), front.ip(), true, 7));
            assert_eq!((reply.action, &reply.packet[14..]), (REDIRECT, &echo(front.ip(), client.ip(), false, 7)[..]));
        }
        assert_eq!(node.counted(158), 6);
    });
    on_node_with(
        "no answers",
        |config| config.rejects_without_backend = false,
        |node| {
            serve(node, &mut Services::default(), &frontend(at(vip(0), 80), &[], &[]));
            node.dropped(158, |node| node.client_sends(&tcp(at(node.client_ip(0), 40_000), at(vip(0), 80), SYN)));
        },
    );
}

#[test]
fn a_client_keeps_its_backend_until_the_timeout_or_until_the_service_loses_it() {
    on_node("affinity", |node| {
        let mut services = Services::default();
        for family in FAMILIES {
            let front = at(vip(family), 80);
            let sticky =
                |backends: &[SocketAddr]| Frontend { affinity_secs: Some(600), ..frontend(front, backends, &[]) };
            let mut backends: Vec<_> = (8000..8020).map(|port| at(remote_ip(family), port)).collect();
            // Another service keeps all of them in the map of backends.
            serve(node, &mut services, &frontend(at(front.ip(), 81), &backends, &[]));
            serve(node, &mut services, &sticky(&backends));
            let mut ports = 20_000..;
            let mut reached = |node: &mut Node, pause_secs: u64| -> BTreeSet<SocketAddr> {
                let connect = |port| {
                    age_affinity(node, pause_secs);
                    look(&node.client_sends(&tcp(at(node.client_ip(family), port), front, SYN)).packet).dst
                };
                ports.by_ref().take(20).map(connect).collect()
            };
            let first = reached(node, 500);
            assert_eq!(first.len(), 1);
            backends.retain(|backend| !first.contains(backend));
            serve(node, &mut services, &sticky(&backends));
            let second = reached(node, 0);
            assert!(second.len() == 1 && second != first, "{first:?} {second:?}");
            assert!(reached(node, 700).len() > 1);
            node.apply(services.remove(sticky(&[]).addr));
            assert_eq!(node.kernel.dump(MapId::AffinityMatch).unwrap(), []);
        }
    });
}

fn age_affinity(node: &mut Node, secs: u64) {
    for (key, value) in node.kernel.dump(MapId::Affinity).unwrap() {
        let mut entry = AffinityEntry::from_bytes(&value).unwrap();
        entry.last_used -= ebpf_abi::ticks(secs, conntrack::hz().unwrap());
        node.kernel.update(MapId::Affinity, &[(key, entry.as_bytes().to_vec())]).unwrap();
    }
}

/// With a wrong sum the kernel logs "hw csum failure", and checks every such packet again.
#[test]
fn the_sum_that_a_network_card_supplied_stays_right() {
    on_node("CHECKSUM_COMPLETE", |node| {
        let mut services = open(node);
        for family in FAMILIES {
            let (client, server, front) =
                (at(node.client_ip(family), 40_000), at(node.server_ip(family), 8000), at(vip(family), 80));
            serve(node, &mut services, &udp_of(frontend(front, &[server], &[])));
            let empty = at(vip(family), 81);
            serve(node, &mut services, &frontend(empty, &[], &[]));
            for (sender, packet) in [
                // It is as long as its reset. The kernel discards the sum of a packet whose length changes.
                (&node.client, bare_syn(client, empty)),
                (&node.client, udp(client, front)),
                (&node.server, udp(server, client)),
                (&node.server, unreachable(server.ip(), client.ip(), &udp(client, server))),
                (&node.client, echo(client.ip(), front.ip(), true, 7)),
            ] {
                match datapath::test_run_summed(
                    node.datapath.program(Program::LxcIn),
                    &frame(&packet),
                    sender.host_ifindex,
                ) {
                    Err(error) if error.kind() == std::io::ErrorKind::InvalidInput => {
                        return println!("not checked: Linux before 6.11 cannot");
                    }
                    run => assert_eq!(run.map(|run| run.action).ok(), Some(REDIRECT), "{packet:x?}"),
                }
            }
        }
    });
}
