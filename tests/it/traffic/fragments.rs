//! Datagrams that are larger than the MTU.

use std::net::{IpAddr, SocketAddr, UdpSocket};

use anyhow::{Context, Result, ensure};
use serde_json::json;
use socket2::{Domain, Socket, Type};

use super::cluster::Cluster;
use super::peer::{PORT, pattern};

const SIZE: usize = 3500;
const PIECE: usize = 1000;

pub(super) fn large_datagrams(cluster: &Cluster, ipv6: bool) -> Result<()> {
    for pod in [&cluster.near, &cluster.far] {
        cluster.client.exchange(pod.at(ipv6, PORT))?;
        cluster.nodes[0].exchange(pod.at(ipv6, PORT))?;
    }
    for label in ["app=near", "app=far", "app=client"] {
        cluster.client.exchange(cluster.service(ipv6, label, &json!({}))?.cluster_ip)?;
    }
    cluster.shows("bpf frag list", &format!("UDP {} -> {}", cluster.client.ip(ipv6), cluster.far.ip(ipv6)))
}

/// From a pod through a Service, from a node's stack, and out of the tunnel.
pub(super) fn in_any_order(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let (service, far) = (cluster.service(ipv6, "app=far", &json!({}))?.cluster_ip, cluster.far.at(ipv6, PORT));
    let tunnel = cluster.nodes[0].udp(cluster.nodes[1].at(false, 8472))?;
    // A VXLAN header with the identity `world`, and an Ethernet header.
    let outer = [&[8, 0, 0, 0, 0, 0, 2, 0][..], &[2; 12], if ipv6 { &[0x86, 0xdd] } else { &[8, 0] }].concat();
    let mut ids = 1..;
    for (sender, to, is_tunnelled) in
        [(&cluster.client, service, false), (&cluster.nodes[1], far, false), (&cluster.client, far, true)]
    {
        let raw = sender.enter(|| {
            Socket::new(Domain::for_address(to), Type::from(nix::libc::SOCK_RAW), Some(nix::libc::IPPROTO_RAW.into()))
        })?;
        for (order, id) in [[3, 2, 1, 0], [1, 0, 3, 2]].into_iter().zip(&mut ids) {
            let socket = sender.udp(to)?;
            let fragments = cut(&socket, id)?;
            for fragment in order.map(|at| &fragments[at][..]) {
                match is_tunnelled {
                    true => tunnel.send(&[&outer, fragment].concat())?,
                    false => raw.send_to(fragment, &SocketAddr::new(to.ip(), 0).into())?,
                };
            }
            let mut back = vec![0; SIZE];
            socket.recv(&mut back).with_context(|| format!("datagram {id} to {to} in the order {order:?}"))?;
            ensure!(back == pattern(SIZE), "it comes back changed");
        }
    }
    Ok(())
}

/// The fragments of a datagram of this socket, with their IP headers.
fn cut(socket: &UdpSocket, id: u16) -> Result<Vec<Vec<u8>>> {
    let (from, to, length) = (socket.local_addr()?, socket.peer_addr()?, SIZE as u16 + 8);
    let octets = |ip| match ip {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    let ips = [octets(from.ip()), octets(to.ip())].concat();
    let udp = |check| [words(&[from.port(), to.port(), length, check]), pattern(SIZE)].concat();
    let udp = udp(checksum(&[ips.clone(), words(&[17, length]), udp(0)].concat()));
    let fragment = |(index, piece): (usize, &[u8])| {
        let (offset, more, size) = ((index * PIECE) as u16, u16::from(piece.len() == PIECE), piece.len() as u16);
        let ipv4 =
            |check| [words(&[0x4500, 20 + size, id, more << 13 | offset >> 3, 0x4011, check]), ips.clone()].concat();
        let header = match to.is_ipv6() {
            true => {
                [words(&[0x6000, 0, 8 + size, 0x2c40]), ips.clone(), words(&[0x1100, offset | more, 0, id])].concat()
            }
            false => ipv4(checksum(&ipv4(0))),
        };
        [&header, piece].concat()
    };
    Ok(udp.chunks(PIECE).enumerate().map(fragment).collect())
}

fn words(words: &[u16]) -> Vec<u8> {
    words.iter().flat_map(|word| word.to_be_bytes()).collect()
}

fn checksum(bytes: &[u8]) -> u16 {
    let sum: u32 = bytes.chunks(2).map(|pair| u32::from(u16::from_be_bytes([pair[0], pair[1]]))).sum();
    !((sum % 0xffff) as u16)
}
