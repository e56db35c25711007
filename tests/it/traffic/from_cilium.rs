//! The forms in which the nodes of Cilium 1.19 send through the tunnel, as captured from a real one.
//!
//! The outer header has no checksum, and may be fragmented. The inner Ethernet addresses mean nothing to the receiver.

use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::demo::SETTLE;
use testbed::wait_until;

use super::cluster::Cluster;
use super::packets;
use super::peer::{Peer, pattern};

const WORLD: u32 = 2;
const HEALTH: u32 = 4;
const REMOTE_NODE: u32 = 6;
const PORT: u16 = 8081;

/// The second node plays Cilium's.
pub(super) fn packets_arrive_with_their_identity(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { near, far, nodes: [node, other], .. } = cluster;
    let (router, other_router) = (cluster.router("east-1", ipv6)?, cluster.router("east-2", ipv6)?);
    let entry: Value = serde_json::from_str(&cluster.causeway(&format!("ip get {} -o json", far.ip(ipv6)))?)?;
    let pod = entry.get(0).unwrap_or(&entry)["identity"].as_u64().context("the pod has an identity")? as u32;
    let arrives = |identity, from, to, receiver, size| {
        deliver(cluster, identity, SocketAddr::new(from, 40_000), SocketAddr::new(to, PORT), receiver, size)
    };
    let full_size = if ipv6 { 1452 } else { 1472 };
    for (form, identity, from, to, receiver, size) in [
        ("a pod to a pod", pod, far.ip(ipv6), near.ip(ipv6), near, 100),
        ("a pod to the router address", pod, far.ip(ipv6), router, node, 100),
        ("a pod to the node, past a host firewall", pod, far.ip(ipv6), node.ip(ipv6), node, 100),
        ("a host to a pod", REMOTE_NODE, other_router, near.ip(ipv6), near, 100),
        ("a host's reply", REMOTE_NODE, other.ip(ipv6), near.ip(ipv6), near, 100),
        ("a health endpoint's reply", HEALTH, far.ip(ipv6), router, node, 100),
        ("a client of a node port", WORLD, other_router, near.ip(ipv6), near, 100),
        ("the same in outer fragments", WORLD, other_router, near.ip(ipv6), near, full_size),
        ("inner fragments", pod, far.ip(ipv6), near.ip(ipv6), near, 4000),
    ] {
        wait_until(form, SETTLE, || arrives(identity, from, to, receiver, size)?.then_some(()).context("it is lost"))?;
    }

    // Both have the router's address, and only the tunnel id tells them apart.
    let manifests = cluster.mesh.manifests("east")?;
    let ingress = json!([{"fromEntities": ["remote-node"]}]);
    manifests.policy(
        "demo",
        "near",
        &json!({"endpointSelector": {"matchLabels": {"app": "near"}}, "ingress": ingress}),
    )?;
    wait_until("the client of a node port is kept out", SETTLE, || {
        (!arrives(WORLD, other_router, near.ip(ipv6), near, 100)?).then_some(()).context("it arrives")
    })?;
    ensure!(arrives(REMOTE_NODE, other_router, near.ip(ipv6), near, 100)?, "the host is kept out");
    manifests.remove_policy("demo", "near")
}

/// Sends a datagram to the first node. Returns whether the receiver gets it.
fn deliver(
    cluster: &Cluster,
    identity: u32,
    from: SocketAddr,
    to: SocketAddr,
    receiver: &Peer,
    size: usize,
) -> Result<bool> {
    let socket = receiver.enter(|| UdpSocket::bind(to))?;
    socket.set_read_timeout(Some(Duration::from_millis(300)))?;
    let (outer_from, outer_to) = (cluster.nodes[1].at(false, 50_000), cluster.nodes[0].at(false, 8472));
    let (raw, payload) = (packets::raw_socket(&cluster.nodes[1], outer_to)?, pattern(size));
    let piece = if size > 1500 { 1400 } else { 1480 };
    for inner in packets::ip(from, to, rand::random(), &packets::udp(from, to, &payload), piece) {
        let mut udp = packets::udp(outer_from, outer_to, &packets::vxlan(identity, &inner));
        udp[6..8].fill(0);
        for outer in packets::ip(outer_from, outer_to, rand::random::<u16>() | 1, &udp, 1480) {
            packets::send(&raw, &outer, outer_to)?;
        }
    }
    let mut got = vec![0; size + 1];
    Ok(socket.recv_from(&mut got).is_ok_and(|(length, sender)| got[..length] == payload && sender == from))
}
