//! Packets that claim to come from a pod or a node, and are not encrypted.

use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;
use socket2::{Domain, Protocol, Socket, Type};

use super::super::cluster::Cluster;
use super::super::packets;
use super::super::peer::PORT;
use super::{dropped, host};

/// The host outside speaks for the other node's pod: through the tunnel, and straight to the first node.
pub(super) fn forged_packets_are_dropped(cluster: &Cluster, ipv6: bool) -> Result<()> {
    cluster.capture.expecting_clear(|| forge_packets(cluster, ipv6))
}

/// Regression: a load balancer took it on to a pod, with the identity of its source.
pub(super) fn a_load_balancer_takes_no_forged_packet(cluster: &Cluster) -> Result<()> {
    let Cluster { near, far, outside, nodes: [node, _], .. } = cluster;
    let to = SocketAddr::from(([198, 51, 100, 9], 80));
    cluster.service(false, "app=near", &json!({"externalIPs": [to.ip()]}))?;
    outside.run(&format!("ip route replace {} via {}", host(to.ip()), node.ip(false)))?;
    // It gets a copy of what the pod's server gets.
    let receiver = UdpSocket::from(near.enter(|| Socket::new(Domain::IPV4, Type::RAW, Some(Protocol::UDP)))?);
    receiver.set_read_timeout(Some(Duration::from_millis(500)))?;
    let socket = packets::raw_socket(outside, to)?;
    for (sender, payload) in [(far, b"forged"), (outside, b"honest")] {
        let from = sender.at(false, 40_001);
        packets::send(&socket, &packets::ip(from, to, 1, &packets::udp(from, to, payload), 1400).remove(0), to)?;
    }
    let mut buffer = [0; 100];
    let payload =
        || receiver.recv(&mut buffer).ok().map(|length| String::from_utf8_lossy(&buffer[28..length]).into_owned());
    let got: Vec<String> = std::iter::from_fn(payload).collect();
    ensure!(got == ["honest"], "the backend gets {got:?}");
    outside.run(&format!("ip route del {}", host(to.ip()))).map(drop)
}

fn forge_packets(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { near, far, outside, nodes: [node, other], .. } = cluster;
    let (from, to) = (far.at(ipv6, 40_000), near.at(ipv6, 8085));
    let receiver = near.enter(|| UdpSocket::bind(to))?;
    receiver.set_read_timeout(Some(Duration::from_millis(500)))?;
    let packet = |from, to, payload: &[u8]| packets::ip(from, to, 1, &packets::udp(from, to, payload), 1400).remove(0);
    let tunnelled = packets::vxlan(1000, &packet(from, to, b"forged"));
    let tunnel = |source: &super::super::peer::Peer| packet(source.at(ipv6, 4000), node.at(ipv6, 8472), &tunnelled);
    outside.run(&format!("ip route replace {} via {}", host(to.ip()), node.ip(ipv6)))?;
    let (socket, before) = (packets::raw_socket(outside, to)?, dropped(&cluster.mesh, "east-1")?);
    packets::send(&socket, &packet(from, to, b"forged"), to)?;
    packets::send(&socket, &packet(cluster.client.at(ipv6, 40_000), to, b"forged"), to)?;
    [other, outside]
        .into_iter()
        .try_for_each(|source| packets::send(&socket, &tunnel(source), node.at(ipv6, 0)).map(drop))?;
    // The same way, with the sender's own address.
    packets::send(&socket, &packet(outside.at(ipv6, 40_000), to, b"honest"), to)?;
    let mut buffer = [0; 6];
    let got: Vec<_> = std::iter::from_fn(|| receiver.recv(&mut buffer).ok().map(|_| buffer)).collect();
    outside.run(&format!("ip route del {}", host(to.ip())))?;
    ensure!(got == [*b"honest"], "the pod gets {:?}", Vec::from_iter(got.iter().map(|it| String::from_utf8_lossy(it))));
    ensure!(dropped(&cluster.mesh, "east-1")? > before, "no drop is counted");
    Ok(())
}

/// Regression: a node encrypted it on its way to another node's pod, and so vouched for it.
pub(super) fn no_node_passes_on_a_packet_with_a_nodes_address(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { far, outside, nodes: [node, other], .. } = cluster;
    let to = far.at(ipv6, 8088);
    let receiver = far.enter(|| UdpSocket::bind(to))?;
    receiver.set_read_timeout(Some(Duration::from_millis(500)))?;
    outside.run(&format!("ip route replace {} via {}", host(to.ip()), node.ip(ipv6)))?;
    let (socket, before) = (packets::raw_socket(outside, to)?, dropped(&cluster.mesh, "east-1")?);
    let from = other.at(ipv6, 40_002);
    let packet = packets::ip(from, to, 1, &packets::udp(from, to, b"forged"), 1400).remove(0);
    cluster.capture.expecting_clear(|| {
        packets::send(&socket, &packet, to)?;
        ensure!(receiver.recv(&mut [0; 6]).is_err(), "the pod gets it");
        Ok(())
    })?;
    outside.run(&format!("ip route del {}", host(to.ip())))?;
    ensure!(dropped(&cluster.mesh, "east-1")? > before, "no drop is counted");
    Ok(())
}

/// Regression: a host without a key reached every port of a node, from another node's address and the port of a store.
pub(super) fn a_clear_source_port_opens_nothing(cluster: &Cluster) -> Result<()> {
    let [node, other] = &cluster.nodes;
    let (from, to) = (other.at(false, 6443), node.at(false, PORT));
    // It gets a copy of what the node's stack gets.
    let receiver = UdpSocket::from(node.enter(|| Socket::new(Domain::IPV4, Type::RAW, Some(Protocol::TCP)))?);
    receiver.set_read_timeout(Some(Duration::from_millis(300)))?;
    let mut syn = [from.port().to_be_bytes(), to.port().to_be_bytes()].concat();
    syn.extend([0, 0, 0, 1, 0, 0, 0, 0, 0x50, 2, 1, 0, 0, 0, 0, 0]);
    let mut packet = packets::ip(from, to, 1, &syn, 1400).remove(0);
    packet[9] = 6;
    let before = dropped(&cluster.mesh, "east-1")?;
    packets::send(&packets::raw_socket(&cluster.outside, to)?, &packet, to)?;
    let (mut buffer, began) = ([0; 24], std::time::Instant::now());
    while began.elapsed() < Duration::from_millis(300) && receiver.recv(&mut buffer).is_ok() {
        ensure!(buffer[20..] != syn[..4], "the node's stack gets it");
    }
    ensure!(dropped(&cluster.mesh, "east-1")? > before, "no drop is counted");
    Ok(())
}
