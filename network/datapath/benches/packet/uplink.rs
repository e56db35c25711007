//! The walks through the programs at a node's own devices.

use crate::{
    fixture::{FAMILIES, NEXT, Node, at, on_node_with, world_ip},
    frontend, measure,
};
use datapath::{Config, Program, Uplink, plan::service::Services};
use model::{L3n4Addr, Protocol};
use std::net::IpAddr;
use tables::{Frontend, FrontendKind, Outside};

const NODE: [&str; 2] = ["192.168.77.1", "fd77::1"];
/// The loopback device stands for the uplink.
const UPLINK: u32 = 1;

pub(crate) fn compare() {
    let without_kube_proxy = |config: &mut Config| {
        (config.replaces_kube_proxy, config.masquerade.ipv4, config.masquerade.ipv6) = (true, true, true);
    };
    on_node_with("uplink", without_kube_proxy, |node| {
        let device = Uplink {
            index: UPLINK,
            name: "lo".to_owned(),
            has_ethernet: true,
            is_bridge: false,
            ipv4: NODE[0].parse().ok(),
            ipv6: NODE[1].parse().ok(),
            has_router: true,
            needs_xdp: false,
        };
        node.datapath.uplinks().unwrap().set_devices(&[device]).unwrap();
        let mut services = Services::default();
        FAMILIES.into_iter().for_each(|family| walks(node, &mut services, family));
    });
}

fn walks(node: &mut Node, services: &mut Services, family: usize) {
    node.announce(NODE[family], 1, None);
    let (own, world): (IpAddr, _) = (NODE[family].parse().unwrap(), world_ip(family));
    let (client, server) = (at(node.client_ip(family), 40_000), at(node.server_ip(family), 8000));
    let plain = frontend(L3n4Addr::new(own, 30_080, Protocol::Tcp), server);
    let outside = Some(Outside { backends: plain.backends.clone(), ..Outside::default() });
    node.apply(services.upsert(&Frontend { kind: FrontendKind::NodePort, outside, ..plain }).unwrap());
    let cases = [
        ("masquerade", Program::NetdevOut, client, at(world, 443)),
        ("masquerade reply", Program::NetdevIn, at(world, 443), at(own, client.port())),
        ("node port", Program::NetdevIn, at(world, 5000), at(own, 30_080)),
        ("node port reply", Program::NetdevOut, server, at(world, 5000)),
        ("world to host", Program::NetdevIn, at(world, 5000), at(own, 22)),
        ("host reply", Program::NetdevOut, at(own, 22), at(world, 5000)),
        ("host to world", Program::NetdevOut, at(own, 50_000), at(world, 443)),
    ];
    for (name, program, src, dst) in cases {
        measure(node, family, (name, program, UPLINK, src, dst, NEXT));
    }
}
