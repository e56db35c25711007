//! Seeded random packets from a pod: both families decide alike, and nothing reaches a pod that its policy forbids.

use crate::{
    fixture::{CLIENT, FAMILIES, Node, REDIRECT, SERVER, at, emulated, on_node, remote_ip, tcp_port, world_ip},
    packet::{echo, fragments, frame, ip, tcp, udp, unreachable},
    services::{frontend, serve, udp_of, vip},
};
use datapath::{Program, TestRun, plan::service::Services};
use model::Direction;
use rand::{RngExt, SeedableRng, rngs::SmallRng, seq::IndexedRandom};

const ALLOWED: u16 = 8000;

fn count() -> u64 {
    // --long: a million random packets instead of 30,000.
    match (emulated(), std::env::var_os("CAUSEWAY_TEST_LONG")) {
        (true, _) => 500,
        (false, None) => 30_000,
        (false, Some(_)) => 1_000_000,
    }
}

fn set_up(node: &mut Node) {
    node.allow(SERVER, Direction::Ingress, CLIENT, tcp_port(ALLOWED));
    let mut services = Services::default();
    for family in FAMILIES {
        let (server, client) = (node.server_ip(family), node.client_ip(family));
        for (port, backends) in
            [(80, &[at(server, ALLOWED)][..]), (81, &[at(server, 22)]), (82, &[at(client, 22)]), (83, &[])]
        {
            let service = frontend(at(vip(family), port), backends, &[]);
            serve(node, &mut services, &service);
            serve(node, &mut services, &udp_of(service));
        }
    }
}

/// The frames of one datagram. The same seed makes the same one in both families.
fn datagram(node: &Node, family: usize, seed: u64) -> Vec<Vec<u8>> {
    let rng = &mut SmallRng::seed_from_u64(seed);
    let ips = [node.server_ip(family), vip(family), remote_ip(family), world_ip(family)];
    let source = if rng.random_ratio(1, 20) { ips[2] } else { node.client_ip(family) };
    let from = at(source, rng.random_range(1000..1010));
    let to = at(*ips.choose(rng).unwrap(), *[22, 80, 81, 82, 83, ALLOWED, 8472].choose(rng).unwrap());
    let packet = match rng.random_range(0..8) {
        0..3 => tcp(from, to, rng.random()),
        3..5 => udp(from, to),
        5 => echo(source, to.ip(), rng.random(), from.port()),
        // Not about a flow that might exist, because whether it still does depends on the clock.
        6 => return vec![frame(&unreachable(source, to.ip(), &udp(to, at(source, 9))))],
        _ => ip(source, to.ip(), *[4, 47, 50, 132].choose(rng).unwrap(), &[1; 32]),
    };
    let parts = if rng.random_ratio(1, 4) { fragments(&packet, seed as u16).to_vec() } else { vec![packet] };
    parts.iter().map(|part| frame(part)).collect()
}

fn send(node: &mut Node, frame: &[u8]) -> (TestRun, bool) {
    let run = node.run(Program::LxcIn, frame, node.client.host_ifindex, 0);
    let is_delivered = run.action == REDIRECT && run.packet[..6] == node.server.mac.0;
    (run, is_delivered)
}

#[test]
fn both_families_decide_alike() {
    on_node("random packets", |node| {
        set_up(node);
        for seed in 0..count() {
            let [ipv4, ipv6] = FAMILIES.map(|family| {
                let runs = datagram(node, family, seed).into_iter().map(|frame| send(node, &frame));
                runs.map(|(run, is_delivered)| (run.action, is_delivered)).collect::<Vec<_>>()
            });
            assert_eq!(ipv4, ipv6, "seed {seed}");
        }
    });
}

#[test]
fn no_damaged_header_gets_past_policy() {
    on_node("damaged packets", |node| {
        set_up(node);
        let (mut rng, mut delivered) = (SmallRng::seed_from_u64(22), 0);
        for (seed, family) in (0..count()).flat_map(|seed| FAMILIES.map(|family| (seed, family))) {
            for mut frame in datagram(node, family, seed) {
                for _ in 0..rng.random_range(0..4) {
                    let at = rng.random_range(14..frame.len().min(80));
                    frame[at] = *[0, 6, 17, 43, 44, 51, 60, 0x46, rng.random(), rng.random()].choose(&mut rng).unwrap();
                }
                if rng.random_ratio(1, 8) {
                    // The kernel runs no test on less than an IP header.
                    frame.truncate(rng.random_range([34, 54][family]..frame.len()));
                }
                let (run, is_delivered) = send(node, &frame);
                assert!(!is_delivered || is_allowed(&run.packet[14..]), "seed {seed}: {frame:x?}");
                delivered += u64::from(is_delivered);
            }
        }
        assert!(delivered > count() / 200, "control: only {delivered} were delivered");
    });
}

/// Whether a receiver takes the packet for TCP to the allowed port, or for a later fragment of TCP.
fn is_allowed(packet: &[u8]) -> bool {
    let word = |at: usize| u16::from_be_bytes([packet[at], packet[at + 1]]);
    let (mut proto, mut l4, mut offset) = match packet[0] >> 4 {
        4 => (packet[9], usize::from(packet[0] & 15) * 4, word(6) & 0x1fff),
        _ => (packet[6], 40, 0),
    };
    while packet[0] >> 4 == 6 && offset == 0 && [0, 43, 44, 51, 60].contains(&proto) {
        let units = usize::from(packet[l4 + 1]);
        offset = if proto == 44 { word(l4 + 2) >> 3 } else { 0 };
        let length = match proto {
            44 => 8,
            51 => (units + 2) * 4,
            _ => (units + 1) * 8,
        };
        (proto, l4) = (packet[l4], l4 + length);
    }
    proto == 6 && (offset != 0 || word(l4 + 2) == ALLOWED)
}
