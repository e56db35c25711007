//! The common walks with many flows, while the ipcache and the policy grow.

use crate::{
    FAMILY_NAMES,
    fixture::{CLIENT, FAMILIES, Node, REDIRECT, SERVER, at, on_node_with, tcp_port},
    frontend,
    packet::{ACK, frame, tcp},
};
use datapath::{
    Config, Program,
    measure::{FRAMES, Stopwatch},
    plan::service::Services,
};
use model::{Direction, L3n4Addr, Protocol};
use serde_json::json;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Addresses of each family, and rows of the client's policy.
const SIZES: [(u32, u32); 3] = [(1000, 16), (100_000, 1000), (500_000, 16_000)];
const FIRST_IDENTITY: u32 = 10_000;

pub(crate) fn compare() {
    let full_size = |config: &mut Config| {
        let Config { flows, ipcache_max, .. } = Config::new("");
        (config.flows, config.ipcache_max) = (flows, ipcache_max);
    };
    for (addresses, rows) in SIZES {
        on_node_with("sizes", full_size, |node| {
            node.allow(SERVER, Direction::Ingress, CLIENT, tcp_port(8000));
            (0..rows).for_each(|row| node.allow(CLIENT, Direction::Egress, FIRST_IDENTITY + row, tcp_port(8000)));
            let mut services = Services::default();
            for family in FAMILIES {
                for pod in 0..addresses {
                    node.announce(
                        &ip(family, 64, pod).to_string(),
                        FIRST_IDENTITY + pod % rows,
                        Some([192, 168, 77, 2].into()),
                    );
                }
                for (walk, nanos) in walks(node, &mut services, family, addresses) {
                    let walk = format!("{walk}, {FRAMES} flows, {addresses} addresses, {rows} policy rows");
                    println!(
                        "{}",
                        json!({"bench": "packet", "walk": walk, "family": FAMILY_NAMES[family], "ns_per_packet": nanos})
                    );
                }
            }
        });
    }
}

fn walks(node: &mut Node, services: &mut Services, family: usize, addresses: u32) -> [(&'static str, f64); 3] {
    let (client, server) = (node.client_ip(family), at(node.server_ip(family), 8000));
    let mut frames = [const { Vec::new() }; 3];
    for flow in 0..FRAMES {
        let (pod, vip) = (at(ip(family, 64, flow * addresses / FRAMES), 8000), at(ip(family, 96, flow), 80));
        node.apply(services.upsert(&frontend(L3n4Addr::new(vip.ip(), 80, Protocol::Tcp), pod)).unwrap());
        for (frames, (to, first_port)) in frames.iter_mut().zip([(server, 10_000), (pod, 20_000), (vip, 30_000)]) {
            frames.push(frame(&tcp(at(client, first_port + flow as u16), to, ACK)));
        }
    }
    let stopwatch = Stopwatch::new(node.client.host_ifindex).unwrap();
    std::array::from_fn(|walk| {
        let measured = stopwatch.measure(node.datapath.program(Program::LxcIn), &frames[walk]).unwrap();
        assert_eq!(measured.action, REDIRECT);
        (["local", "vxlan", "service remote"][walk], measured.nanos_per_packet)
    })
}

fn ip(family: usize, network: u8, number: u32) -> IpAddr {
    let ipv4 = Ipv4Addr::new(10, network, 0, 0).to_bits() + number;
    [Ipv4Addr::from(ipv4).into(), Ipv6Addr::from(0xfd64 << 112 | u128::from(ipv4)).into()][family]
}
