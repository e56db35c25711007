//! What the flow cache must not hide from others, and what must not empty it.

use crate::{
    fixture::{CLIENT, FAMILIES, Node, REDIRECT, SERVER, V4, at, on_node, remote_ip, tcp_port},
    packet::{ACK, frame, look, tcp},
    services::{frontend, serve, vip},
};
use datapath::{
    Program, conntrack, flow_cache,
    plan::{Op, service::Services},
};
use model::Direction;
use std::time::Duration;

fn hits(node: &mut Node) -> u64 {
    flow_cache::counts(&mut node.kernel).unwrap().hits
}

#[test]
fn conntrack_counts_cached_packets_and_stays_alive() {
    on_node("counts", |node| {
        node.allow(SERVER, Direction::Ingress, CLIENT, tcp_port(8000));
        let mut services = Services::default();
        for family in FAMILIES {
            let (client, server, service) =
                (at(node.client_ip(family), 40_000), at(node.server_ip(family), 8000), at(vip(family), 80));
            serve(node, &mut services, &frontend(service, &[server], &[]));
            conntrack::flush(&mut node.kernel).unwrap();
            let (before, len) = (hits(node), frame(&tcp(client, service, ACK)).len() as u64);
            // Longer than a tick, so that conntrack has been given some of the counts.
            for _ in 0..100 {
                assert_eq!(look(&node.client_sends(&tcp(client, service, ACK)).packet).dst, server);
                assert_eq!(look(&node.server_sends(&tcp(server, client, ACK)).packet).src, service);
                std::thread::sleep(Duration::from_millis(15));
            }
            assert!(hits(node) - before > 100);
            let mut counted: Vec<_> = node.flows().iter().map(|flow| (flow.packets, flow.bytes / len)).collect();
            counted.sort_unstable();
            assert_eq!(counted, [(100, 100), (200, 200), (200, 200)]);
            let in_kernel = conntrack::list(&mut node.kernel, conntrack::now().unwrap()).unwrap();
            assert!(in_kernel.iter().all(|flow| flow.packets > 2), "{in_kernel:?}");
        }
    });
}

#[test]
fn changes_that_concern_others_leave_a_flow_cached() {
    on_node("others", |node| {
        let (packet, mut services) =
            (tcp(at(node.client_ip(V4), 40_000), at(remote_ip(V4), 8000), ACK), Services::default());
        for other in 0..200 {
            let pod = at([10, 3, 0, other].into(), 8000);
            node.allow(CLIENT, Direction::Egress, 5000 + u32::from(other), tcp_port(8000));
            node.announce(&pod.ip().to_string(), 5000 + u32::from(other), Some([192, 168, 77, 2].into()));
            serve(node, &mut services, &frontend(at(vip(V4), 80), &[pod], &[]));
            // Each packet follows a change of the policy, as those of a slow flow in a large mesh do.
            assert_eq!(node.client_sends(&packet).action, REDIRECT);
        }
        assert!(hits(node) > 150, "{} of 200", hits(node));
        node.apply(vec![Op::DropSet(CLIENT)]);
        assert_ne!(node.client_sends(&packet).action, REDIRECT);
    });
}

#[test]
fn another_pod_cannot_use_the_entry_of_a_flow() {
    on_node("origin", |node| {
        let packet = tcp(at(node.client_ip(V4), 40_000), at(remote_ip(V4), 8000), ACK);
        (0..20).for_each(|_| drop(node.client_sends(&packet)));
        assert!(hits(node) > 0);
        node.dropped(ebpf_abi::Reason::INVALID_SOURCE_IP.0, |node| node.server_sends(&packet));
    });
}

#[test]
fn a_cached_translation_keeps_the_sum_of_a_network_card() {
    on_node("summed", |node| {
        node.allow(SERVER, Direction::Ingress, CLIENT, tcp_port(8000));
        let mut services = Services::default();
        for family in FAMILIES {
            let (server, service, before) = (at(node.server_ip(family), 8000), at(vip(family), 80), hits(node));
            serve(node, &mut services, &frontend(service, &[server], &[]));
            let sent = frame(&tcp(at(node.client_ip(family), 40_000), service, ACK));
            for _ in 0..20 {
                let run = match datapath::test_run_summed(
                    node.datapath.program(Program::LxcIn),
                    &sent,
                    node.client.host_ifindex,
                ) {
                    // Linux before 6.11 cannot check the sum.
                    Err(error) if error.raw_os_error() == Some(libc::EINVAL) => node.client_sends(&sent[14..]),
                    run => run.unwrap(),
                };
                assert_eq!(look(&run.packet).dst, server);
            }
            assert!(hits(node) > before);
        }
    });
}
