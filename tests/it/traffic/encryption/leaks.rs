//! What must not leave a node in the clear, though it takes no usual way.

use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;
use socket2::{Domain, Protocol, Socket, Type};
use testbed::demo::SETTLE;
use testbed::{Wiretap, wait_until};

use super::super::cluster::Cluster;
use super::super::packets;
use super::super::peer::PORT;
use super::{dropped, host};

/// The route that would lead to a pod of an unknown node ends at the host outside.
pub(super) fn unknown_pods_get_nothing(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, far, outside, nodes: [node, _], .. } = cluster;
    let ips = if ipv6 { ["[fd10:9::5]:8086", "[fd00:90::5]:8086"] } else { ["10.9.0.5:8086", "10.90.0.5:8086"] };
    for (to, arrives) in ips.into_iter().zip([false, true]) {
        let to: SocketAddr = to.parse()?;
        outside.run(&format!("ip address replace {} dev eth0 nodad", host(to.ip())))?;
        // The kernel adds the local route of IPv6 a moment later, and only one datagram is sent.
        let is_local = format!("ip route get {} | grep -q ^local", to.ip());
        wait_until("the host has the address", SETTLE, || outside.run(&is_local))?;
        node.run(&format!("ip route replace {} via {}", host(to.ip()), outside.ip(ipv6)))?;
        let receiver = outside.enter(|| UdpSocket::bind(to))?;
        receiver.set_read_timeout(Some(Duration::from_millis(if arrives { 5000 } else { 500 })))?;
        for sender in [client, node] {
            // The node's own socket is told of the drop.
            sender.udp(to)?.send(b"secret").ok();
            let has_arrived = receiver.recv(&mut [0; 6]).is_ok();
            ensure!(has_arrived == arrives, "a datagram from {} to {to} should arrive: {arrives}", sender.netns);
        }
        // Regression: a node passed on there what another node's pod had sent to its port.
        let service = cluster.service(ipv6, "", &json!({"type": "NodePort"}))?;
        cluster.set_backend(&service, to)?;
        far.udp(node.at(ipv6, service.node_port))?.send(b"secret")?;
        ensure!(receiver.recv(&mut [0; 6]).is_ok() == arrives, "by a node port, {to} should get it: {arrives}");

        // Regression: pods got clear packets with such a source.
        let pod = client.enter(|| UdpSocket::bind(client.at(ipv6, 8086)))?;
        pod.set_read_timeout(receiver.read_timeout()?)?;
        outside.run(&format!("ip route replace {} via {}", host(client.ip(ipv6)), node.ip(ipv6)))?;
        receiver.send_to(b"forged", client.at(ipv6, 8086))?;
        ensure!(pod.recv(&mut [0; 6]).is_ok() == arrives, "a datagram from {to} should arrive: {arrives}");
        outside.run(&format!("ip route del {}", host(client.ip(ipv6))))?;
    }
    Ok(())
}

/// Regression: errors quoted the contents of decrypted packets in the clear. A node cannot tell which those were.
pub(super) fn errors_quote_only_headers(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let [node, other] = &cluster.nodes;
    let (domain, icmp) = if ipv6 { (Domain::IPV6, Protocol::ICMPV6) } else { (Domain::IPV4, Protocol::ICMPV4) };
    let errors = UdpSocket::from(node.enter(|| Socket::new(domain, Type::RAW, Some(icmp)))?);
    errors.set_read_timeout(Some(Duration::from_millis(100)))?;
    let socket = node.udp(other.at(ipv6, 9))?;
    socket.send(b"secret")?;
    let refusal = socket.recv(&mut [0]).err().map(|error| error.kind());
    ensure!(refusal == Some(std::io::ErrorKind::ConnectionRefused), "the socket is told {refusal:?}");
    let mut buffer = [0; 2000];
    while let Ok(size) = errors.recv(&mut buffer) {
        ensure!(!buffer[..size].windows(6).any(|part| part == b"secret"), "an error quotes the text");
    }
    Ok(())
}

/// Regression: with native routing they passed beside WireGuard.
pub(super) fn the_replies_of_a_gateway_are_covered(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { near, outside, nodes: [_, gateway], .. } = cluster;
    let spec = json!({
        "selectors": [{"podSelector": {"matchLabels": {"app": "near"}}}], "destinationCIDRs": ["0.0.0.0/0", "::/0"],
        "egressGateway": {"nodeSelector": {"matchLabels": {"kubernetes.io/hostname": "east-2"}}},
    });
    cluster.apply("cilium.io/v2", "CiliumEgressGatewayPolicy", &spec)?;
    let to = outside.at(ipv6, PORT);
    wait_until("the pod has the gateway's address", SETTLE * 2, || {
        ensure!(near.connect(to)?.seen_as == gateway.ip(ipv6));
        Ok(())
    })?;
    let (node, family) = (&cluster.nodes[0], if ipv6 { "ip6" } else { "ip" });
    // The host outside still answers the node itself for a connection that began before the policy held.
    let mac = gateway.run("ip -brief link show eth0 | awk '{ print $3 }'")?;
    let from_gateway = format!("iifname eth0 ether saddr {}", mac.trim());
    let rule = format!("{from_gateway} {family} saddr {} {family} daddr {} counter;", to.ip(), near.ip(ipv6));
    node.run(&format!("nft 'table inet seen {{ chain in {{ type filter hook prerouting priority 0; {rule} }}; }}'"))?;
    // The host outside learns the smaller MTU from its first large answer.
    wait_until("large datagrams are answered", SETTLE * 2, || near.exchange(to))?;
    let counted = node.run("nft list table inet seen; nft delete table inet seen")?;
    cluster.delete("CiliumEgressGatewayPolicy")?;
    ensure!(counted.contains("packets 0 "), "{counted}");
    Ok(())
}

/// Regression: only the first fragment was dropped.
pub(super) fn no_fragment_of_a_dropped_datagram_leaves(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let [node, other] = &cluster.nodes;
    let (from, to) = (node.at(ipv6, 4711), other.at(ipv6, PORT));
    let socket = packets::raw_socket(node, to)?;
    socket.bind_device(Some(b"eth0"))?;
    let (wiretap, before) = (Wiretap::start(&cluster.mesh.plan)?, dropped(&cluster.mesh, "east-1")?);
    for fragment in packets::ip(from, to, 4711, &packets::udp(from, to, &super::super::peer::pattern(3000)), 1200) {
        // The sender may be told of the drop.
        drop(packets::send(&socket, &fragment, to));
    }
    node.exchange(to)?;
    wiretap.stop()?.check_encrypted()?;
    ensure!(dropped(&cluster.mesh, "east-1")? > before, "no drop is counted");
    Ok(())
}

/// Regression: what it had decrypted followed that route in the clear.
pub(super) fn a_node_sends_nothing_for_its_pods_to_a_router(cluster: &Cluster) -> Result<()> {
    let Cluster { client, far, outside, nodes: [_, other], .. } = cluster;
    let pod = far.ip(false);
    other.run(&format!(
        "ip route add {pod} via {} table 7; ip rule add priority 7 to {pod} table 7",
        outside.ip(false)
    ))?;
    let (before, wiretap) = (dropped(&cluster.mesh, "east-2")?, Wiretap::start(&cluster.mesh.plan)?);
    client.gets_no_answer(far.at(false, PORT))?;
    let heard = wiretap.stop()?;
    other.run("ip rule del priority 7; ip route flush table 7")?;
    ensure!(heard.clear.is_empty(), "{}", heard.clear.join("; "));
    ensure!(dropped(&cluster.mesh, "east-2")? > before, "no drop is counted");
    Ok(())
}
