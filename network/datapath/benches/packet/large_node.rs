//! A node of a large mesh, with a monitor connected as Hubble is, and the frames of many flows.

use crate::{
    fixture::{CLIENT, FAMILIES, Node, SERVER, at, tcp_port},
    frontend,
    packet::{ACK, frame, tcp},
};
use datapath::{Config, MapId, kernel::Kernel, measure::FRAMES, plan::service::Services};
use ebpf_abi::{ConfigCell, MonitorLevel, Plain};
use model::{Direction, L3n4Addr, Protocol};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

pub(crate) const WALKS: [&str; 3] = ["to a local pod", "into the tunnel", "to a Service on another node"];
pub(crate) const FIRST_IDENTITY: u32 = 10_000;
/// The second bytes of the addresses of pods and of Services.
pub(crate) const PODS: u8 = 64;
pub(crate) const SERVICES: u8 = 96;

/// By family and walk.
pub(crate) type Frames = [[Vec<Vec<u8>>; 3]; 2];

pub(crate) fn full_size(config: &mut Config) {
    let Config { flows, ipcache_max, .. } = Config::new("");
    (config.flows, config.ipcache_max) = (flows, ipcache_max);
}

/// Adds so many addresses of each family, and rows of the client's policy.
pub(crate) fn fill(node: &mut Node, services: &mut Services, (addresses, rows): (u32, u32)) -> Frames {
    let monitor =
        ((ConfigCell::Monitor as u32).as_bytes().to_vec(), (MonitorLevel::Medium as u64 + 1).as_bytes().to_vec());
    node.kernel.update(MapId::Config, &[monitor]).unwrap();
    node.allow(SERVER, Direction::Ingress, CLIENT, tcp_port(8000));
    (0..rows).for_each(|row| node.allow(CLIENT, Direction::Egress, FIRST_IDENTITY + row, tcp_port(8000)));
    FAMILIES.map(|family| {
        for pod in 0..addresses {
            node.announce(
                &ip(family, PODS, pod).to_string(),
                FIRST_IDENTITY + pod % rows,
                Some([192, 168, 77, 2].into()),
            );
        }
        let (client, server) = (node.client_ip(family), at(node.server_ip(family), 8000));
        let mut frames = [const { Vec::new() }; 3];
        for flow in 0..FRAMES {
            let (pod, vip) =
                (at(ip(family, PODS, flow * addresses / FRAMES), 8000), at(ip(family, SERVICES, flow), 80));
            node.apply(services.upsert(&frontend(L3n4Addr::new(vip.ip(), 80, Protocol::Tcp), pod)).unwrap());
            for (frames, (to, first_port)) in frames.iter_mut().zip([(server, 10_000), (pod, 20_000), (vip, 30_000)]) {
                frames.push(frame(&tcp(at(client, first_port + flow as u16), to, ACK)));
            }
        }
        frames
    })
}

pub(crate) fn ip(family: usize, network: u8, number: u32) -> IpAddr {
    let ipv4 = Ipv4Addr::new(10, network, 0, 0).to_bits() + number;
    [Ipv4Addr::from(ipv4).into(), Ipv6Addr::from(0xfd64 << 112 | u128::from(ipv4)).into()][family]
}
