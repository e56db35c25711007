//! Nodes with more addresses than one, or with fewer than before.

use std::io::{IoSlice, IoSliceMut};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::os::fd::AsRawFd;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::sys::socket::{self, ControlMessage, ControlMessageOwned, MsgFlags, SockaddrIn, sockopt};
use serde_json::json;
use socket2::{Domain, Protocol, Socket, Type};
use testbed::demo::SETTLE;
use testbed::{Tapped, Wiretap, wait_until};

use super::super::cluster::Cluster;
use super::super::peer::PORT;
use super::life::shows;
use super::restart_with;
use crate::traffic::drops::Reason;

/// Regression: a pod's packets to a node's ExternalIP left in the clear, also those for a pod behind a node port there.
pub(super) fn an_external_address_is_covered(cluster: &Cluster) -> Result<()> {
    const HELD: Ipv4Addr = Ipv4Addr::new(192, 168, 240, 112);
    const TRANSLATED: &str = "2001:db8:1::112";
    let Cluster { client, nodes: [_, other], mesh, .. } = cluster;
    other.run(&format!("ip address add {HELD}/24 dev eth0"))?;
    let addresses = [HELD.to_string(), TRANSLATED.to_owned()].map(|ip| json!({"type": "ExternalIP", "address": ip}));
    let node =
        json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "east-2"}, "status": {"addresses": addresses}});
    mesh.manifests("east")?.write("external.json", &node.to_string())?;
    let node_port = cluster.service(false, "app=far", &json!({"type": "NodePort"}))?.node_port;
    let mut plan = mesh.plan.clone();
    plan.clusters[0].nodes[1].ipv4 = HELD;
    wait_until("nothing for the address is in the clear", SETTLE * 2, || {
        let wiretap = Wiretap::start(&plan)?;
        client.exchange((HELD, node_port).into())?;
        client.connect((HELD, PORT).into())?.echo()?;
        let heard = wiretap.stop()?;
        ensure!(heard.clear.is_empty(), "{}", heard.clear.join("; "));
        Ok(())
    })?;
    // The node would send packets for an address that it does not have back out, in the clear.
    let record = mesh.stores["east"].etcdctl(&["get", "--print-value-only", "cilium/state/nodes/v1/east/east-2"])?;
    ensure!(record.contains(TRANSLATED) && record.contains(&format!(r#"held-external-ips":"{HELD}""#)), "{record}");
    mesh.manifests("east")?.remove("external.json")?;
    other.run(&format!("ip address del {HELD}/24 dev eth0")).map(drop)
}

/// Regression: pods' packets for it left in the clear, and the other node did not accept the source of the answers.
pub(super) fn a_floating_address_is_covered(cluster: &Cluster) -> Result<()> {
    const FLOATING: Ipv4Addr = Ipv4Addr::new(192, 168, 240, 113);
    let Cluster { client, far, nodes: [node, other], mesh, .. } = cluster;
    let mut tapped = Tapped::of(&mesh.plan);
    tapped.nodes.push(FLOATING.into());
    other.run("ip link add vrrp link eth0 up type macvlan")?;
    // It moves, and comes back as with keepalived's `use_vmac`.
    for (holder, device, pod) in [(other, "eth0", client), (node, "eth0", far), (other, "vrrp", client)] {
        holder.run(&format!("ip address add {FLOATING}/32 dev {device}"))?;
        wait_until(&format!("{} gets an answer, and nothing is in the clear", pod.netns), SETTLE * 2, || {
            let wiretap = Wiretap::at(tapped.clone())?;
            pod.connect((FLOATING, PORT).into())?.echo()?;
            let heard = wiretap.stop()?;
            ensure!(heard.clear.is_empty(), "{}", heard.clear.join("; "));
            Ok(())
        })?;
        holder.run(&format!("ip address del {FLOATING}/32 dev {device}"))?;
    }
    other.run("ip link del vrrp")?;
    wait_until("no record has the address", SETTLE, || {
        let rows = cluster.causeway("statedb show ipcache")?;
        ensure!(!rows.contains(&FLOATING.to_string()), "{rows}");
        Ok(())
    })?;
    client.is_dropped((FLOATING, PORT).into(), Reason::Unencrypted).context("between two holders")?;
    other.run(&format!("ip address add {FLOATING}/32 dev eth0"))?;
    wait_until("the other node gets an answer", SETTLE, || node.connect((FLOATING, PORT).into())?.echo())?;
    let further =
        |verb: &str| other.run(&format!("seq -f 'address {verb} 198.51.100.%g/32 dev eth0' 0 255 | ip -batch -"));
    further("add")?;
    shows(mesh, "east-2", "This node has more than 256 addresses")?;
    further("del")?;
    other.run(&format!("ip address del {FLOATING}/32 dev eth0")).map(drop)
}

/// Regression: with node encryption a node sent from its main address, so filters for the subnet and clients of UDP refused it.
pub(super) fn a_second_subnet_keeps_its_source(cluster: &Cluster) -> Result<()> {
    let change = |verb: &str| {
        let mut nodes = cluster.nodes.iter().zip([11, 12]);
        nodes.try_for_each(|(node, host)| node.run(&format!("ip address {verb} 172.31.0.{host}/24 dev eth0")).map(drop))
    };
    change("add")?;
    let node = &cluster.nodes[0];
    wait_until("the route leads into WireGuard, from the subnet", SETTLE, || {
        let route = node.run("ip route get 172.31.0.12")?;
        ensure!(route.contains("causeway_wg0") && route.contains("src 172.31.0.11"), "{route}");
        node.connect((Ipv4Addr::new(172, 31, 0, 12), PORT).into())?.echo()
    })?;
    change("del")
}

/// Regression: kube-proxy's and Docker's masquerading took the host's first address, from which the other node accepted nothing.
pub(super) fn masquerading_by_others_gets_a_known_source(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { far, nodes: [node, other], .. } = cluster;
    // For IPv6, the address that is most like the destination is taken.
    let first = if ipv6 { "fd10:1:ffff::1/128" } else { "198.18.0.1/32" };
    node.run(&format!("ip address add {first} dev lo"))?;
    let rule = format!("type nat hook postrouting priority 100; oifname causeway_wg0 th dport {PORT} masquerade;");
    node.run(&format!("nft 'table inet others {{ chain out {{ {rule} }}; }}'"))?;
    let answered = wait_until("the other node and its pod answer", SETTLE, || {
        [far, other].into_iter().try_for_each(|to| node.exchange(to.at(ipv6, PORT)).map(drop))
    });
    node.run(&format!("nft delete table inet others; ip address del {first} dev lo"))?;
    answered
}

/// Regression: the way back to the asker led into WireGuard, so the node answered no other node's ARP.
pub(super) fn arp_is_answered_with_its_filter_on(cluster: &Cluster) -> Result<()> {
    let Cluster { client, far, nodes: [node, other], .. } = cluster;
    // The kernel does not announce it, but a new address makes the agent look.
    other.run("sysctl -qw net.ipv4.conf.eth0.arp_filter=1; ip address add 198.18.0.2/32 dev lo")?;
    wait_until("the other node answers ARP", SETTLE * 3, || {
        node.run("ip neighbour flush dev eth0")?;
        node.exchange(other.at(false, PORT))?;
        // An entry that it has learnt from the other's own request would be stale.
        let entry = node.run(&format!("ip neighbour show {} dev eth0", other.ip(false)))?;
        ensure!(entry.contains("REACHABLE"), "{entry}");
        Ok(())
    })?;
    client.exchange(far.at(false, PORT))?;
    other.run("sysctl -qw net.ipv4.conf.eth0.arp_filter=0; ip address del 198.18.0.2/32 dev lo").map(drop)
}

/// Regression: through the tunnel it answered from its node's router address.
pub(super) fn a_server_of_udp_on_a_node_answers_from_the_asked_address(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, nodes: [_, other], .. } = cluster;
    let server = other.enter(|| UdpSocket::bind(if ipv6 { "[::]:8087" } else { "0.0.0.0:8087" }))?;
    server.set_read_timeout(Some(SETTLE))?;
    let socket = client.udp(other.at(ipv6, 8087))?;
    let mut buffer = [0; 4000];
    // One socket asks both, and the second size needs fragments.
    for (ip, size) in [(other.ip(ipv6), 10), (cluster.router("east-2", ipv6)?, 10), (other.ip(ipv6), 4000)] {
        socket.connect((ip, 8087))?;
        socket.send(&buffer[..size])?;
        let (size, from) = server.recv_from(&mut buffer)?;
        server.send_to(&buffer[..size], from)?;
        ensure!(socket.recv(&mut buffer).with_context(|| format!("the answer of {ip}"))? == size);
    }
    Ok(())
}

/// Regression: the route with the lost address as its source was refused, and none after it was written.
/// Regression: the routes then had the router's address as their source, and servers of UDP answered from that.
/// And a flow that began before the new address was known stayed masqueraded, so that its answers were in the clear.
pub(super) fn ipv4_outlives_the_nodes_address_of_ipv6(cluster: &mut Cluster) -> Result<()> {
    let Cluster { client, far, nodes: [node, _], .. } = cluster;
    node.run(&format!("ip address del {}/64 dev eth0", node.ip(true)))?;
    node.run("ip -6 route flush table 2054; ip -6 route flush table 2055; ip route flush table 2055")?;
    wait_until("the routes are back", SETTLE * 2, || client.exchange(far.at(false, PORT)).map(drop))?;

    let floating: SocketAddr = "[fd00:240::222]:5353".parse()?;
    node.run(&format!("ip address add {}/64 dev eth0 nodad", floating.ip()))?;
    let server = node.enter(|| UdpSocket::bind(("::", floating.port())))?;
    let asking = far.enter(|| UdpSocket::bind("[::]:0"))?;
    for socket in [&server, &asking] {
        socket.set_read_timeout(Some(Duration::from_millis(500)))?;
    }
    wait_until("the answer has the address that was asked", SETTLE * 2, || {
        let route = node.run(&format!("ip route get {}", far.ip(true)))?;
        ensure!(!route.contains(&floating.ip().to_string()), "the kernel would choose it anyway: {route}");
        asking.send_to(b"question", floating)?;
        let (_, pod) = server.recv_from(&mut [0; 16])?;
        server.send_to(b"answer", pod)?;
        let (_, source) = asking.recv_from(&mut [0; 16])?;
        ensure!(pod.ip() == far.ip(true) && source == floating, "{pod} is answered by {source}");
        Ok(())
    })
}

/// Regression: a node whose routes choose another source than its recorded address was cut off.
pub(super) fn the_host_firewall_admits_wireguard_from_any_address(cluster: &Cluster) -> Result<()> {
    const KIND: &str = "CiliumClusterwideNetworkPolicy";
    let Cluster { outside, nodes: [node, _], .. } = cluster;
    cluster.apply("cilium.io/v2", KIND, &json!({"nodeSelector": {}, "ingress": [{"fromEntities": ["cluster"]}]}))?;
    wait_until("the policy applies", SETTLE, || outside.is_dropped(node.at(false, PORT), Reason::Policy))?;
    // It gets a copy of what the node's stack gets.
    let receiver = UdpSocket::from(node.enter(|| Socket::new(Domain::IPV4, Type::RAW, Some(Protocol::UDP)))?);
    receiver.set_read_timeout(Some(SETTLE))?;
    for port in [51870, 51871] {
        outside.enter(|| UdpSocket::bind(outside.at(false, port)))?.send_to(b"no key", node.at(false, port))?;
    }
    let (mut packet, began) = ([0; 24], std::time::Instant::now());
    while receiver.recv_from(&mut packet).context("nothing arrives")?.1.ip() != outside.ip(false) {
        ensure!(began.elapsed() < SETTLE, "nothing arrives from outside");
    }
    ensure!(packet[22..] == 51871_u16.to_be_bytes(), "another port is open, too");
    cluster.delete(KIND)?;
    wait_until("the policy is gone", SETTLE, || outside.connect(node.at(false, PORT)).map(drop))
}

/// Regression: it was asked at the tunnel's device, through which no route leads back. Servers of QUIC answer so.
pub(super) fn a_server_of_udp_answers_through_the_device_that_was_asked(cluster: &Cluster) -> Result<()> {
    let Cluster { client, nodes: [_, other], .. } = cluster;
    let server = other.enter(|| UdpSocket::bind("0.0.0.0:8088"))?;
    server.set_read_timeout(Some(SETTLE))?;
    socket::setsockopt(&server, sockopt::Ipv4PacketInfo, &true)?;
    let asking = client.udp(other.at(false, 8088))?;
    asking.send(b"question")?;

    let (mut text, mut control) = ([0; 8], nix::cmsg_space!(nix::libc::in_pktinfo));
    let mut parts = [IoSliceMut::new(&mut text)];
    let asked = socket::recvmsg::<SockaddrIn>(server.as_raw_fd(), &mut parts, Some(&mut control), MsgFlags::empty())?;
    let Some(ControlMessageOwned::Ipv4PacketInfo(way)) = asked.cmsgs()?.next() else { anyhow::bail!("no device") };
    let (answer, way) = ([IoSlice::new(b"answer")], [ControlMessage::Ipv4PacketInfo(&way)]);
    socket::sendmsg(server.as_raw_fd(), &answer, &way, MsgFlags::empty(), asked.address.as_ref())?;
    asking.recv(&mut [0; 8]).map(drop).context("the answer")
}

/// Regression: only addresses with the identity of a node took the tunnel.
pub(super) fn a_backend_at_a_floating_address_is_covered(cluster: &Cluster) -> Result<()> {
    const FLOATING: Ipv4Addr = Ipv4Addr::new(192, 168, 240, 114);
    let Cluster { outside, nodes: [_, other], mesh, .. } = cluster;
    let mut tapped = Tapped::of(&mesh.plan);
    tapped.nodes.push(FLOATING.into());
    other.run(&format!("ip address add {FLOATING}/32 dev eth0"))?;
    let service = cluster.service(false, "", &json!({"type": "LoadBalancer"}))?;
    cluster.set_backend(&service, (FLOATING, PORT).into())?;
    wait_until("it answers, and nothing is in the clear", SETTLE, || {
        let wiretap = Wiretap::at(tapped.clone())?;
        outside.connect(service.balancer)?.echo()?;
        let heard = wiretap.stop()?;
        ensure!(heard.clear.is_empty(), "{}", heard.clear.join("; "));
        Ok(())
    })?;
    other.run(&format!("ip address del {FLOATING}/32 dev eth0")).map(drop)
}

/// Regression: nothing let the replies of other nodes' pods reach an address that a node does not publish.
pub(super) fn only_an_option_opens_a_further_address_to_clear_packets(cluster: &mut Cluster) -> Result<()> {
    const NAMED: Ipv4Addr = Ipv4Addr::new(172, 29, 0, 1);
    const OTHER: Ipv4Addr = Ipv4Addr::new(172, 29, 1, 1);
    restart_with(&mut cluster.mesh, "east-1", &["--encryption-clear-destinations=172.29.0.0/24".to_owned()])?;
    let Cluster { far, nodes: [node, other], .. } = &*cluster;
    let change = |verb: &str| {
        node.run(&format!("for ip in {NAMED} {OTHER}; do ip address {verb} $ip/32 dev lo; done"))?;
        other.run(&format!("ip route {verb} 172.29.0.0/16 via {}", node.ip(false))).map(drop)
    };
    let asks_from = |source: Ipv4Addr| {
        let socket = node.enter(|| UdpSocket::bind((source, 0)))?;
        socket.set_read_timeout(Some(Duration::from_millis(300)))?;
        socket.send_to(b"?", far.at(false, PORT))?;
        anyhow::Ok(socket.recv(&mut [0; 10])?)
    };
    change("add")?;
    wait_until("the named address gets an answer", SETTLE, || asks_from(NAMED))?;
    ensure!(asks_from(OTHER).is_err(), "a clear packet of a pod reaches an address that no option names");
    change("del")
}

/// The file of a Node that lists an address as its ExternalIP.
fn list_as_external(cluster: &Cluster, node: &str, address: Ipv4Addr) -> Result<()> {
    let status = json!({"addresses": [{"type": "ExternalIP", "address": address}]});
    let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": node}, "status": status});
    cluster.mesh.manifests("east")?.write("external.json", &node.to_string())
}

/// Regression: the node that only listed the address counted, and not the one that had it.
pub(super) fn an_external_address_is_covered_at_its_holder(cluster: &Cluster) -> Result<()> {
    const MOVED: Ipv4Addr = Ipv4Addr::new(192, 168, 240, 115);
    let Cluster { client, nodes: [_, other], mesh, .. } = cluster;
    list_as_external(cluster, "east-1", MOVED)?;
    cluster.shows("statedb show ipcache", &MOVED.to_string())?;
    other.run(&format!("ip address add {MOVED}/32 dev eth0"))?;
    let mut tapped = Tapped::of(&mesh.plan);
    tapped.nodes.push(MOVED.into());
    wait_until("the pod gets an answer, and nothing is in the clear", SETTLE * 2, || {
        let wiretap = Wiretap::at(tapped.clone())?;
        let connection = client.connect((MOVED, PORT).into())?;
        ensure!(connection.seen_as == client.ip(false), "it is masqueraded, and so beside the tunnel");
        let heard = wiretap.stop()?;
        ensure!(heard.clear.is_empty(), "{}", heard.clear.join("; "));
        Ok(())
    })?;
    mesh.manifests("east")?.remove("external.json")?;
    other.run(&format!("ip address del {MOVED}/32 dev eth0")).map(drop)
}

/// Regression: a flow that was masqueraded while its destination was unknown stayed so, and in the clear.
pub(super) fn an_early_flow_takes_the_tunnel_once_its_node_is_known(cluster: &Cluster) -> Result<()> {
    const LATE: Ipv4Addr = Ipv4Addr::new(192, 168, 240, 116);
    let Cluster { client, nodes: [node, other], mesh, .. } = cluster;
    other.run(&format!("ip address add {LATE}/32 dev lo"))?;
    let receiver = other.enter(|| UdpSocket::bind((LATE, 8090)))?;
    receiver.set_read_timeout(Some(Duration::from_millis(300)))?;
    let sender = client.udp((LATE, 8090).into())?;
    let arrives_from = |source| {
        wait_until(&format!("a datagram arrives from {source}"), SETTLE * 2, || {
            sender.send(b"?")?;
            ensure!(receiver.recv_from(&mut [0; 1])?.1.ip() == source, "it has another source");
            Ok(())
        })
    };
    arrives_from(node.ip(false))?;
    list_as_external(cluster, "east-2", LATE)?;
    arrives_from(client.ip(false))?;
    mesh.manifests("east")?.remove("external.json")?;
    other.run(&format!("ip address del {LATE}/32 dev lo")).map(drop)
}
