//! The ways between two nodes that encrypt, and the ways past the encryption.

use std::io::{IoSlice, IoSliceMut};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::os::fd::AsRawFd;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::sys::socket::{self, ControlMessage, ControlMessageOwned, MsgFlags, SockaddrIn, sockopt};
use serde_json::json;
use socket2::{Domain, Protocol, Socket, Type};
use testbed::demo::SETTLE;
use testbed::{Heard, Tapped, Wiretap, wait_until};

use super::super::cluster::Cluster;
use super::super::peer::PORT;
use super::super::{both_families, packets, underlay};
use super::life::shows;
use super::{CONVERGE, dropped, host, restart_with, wait_for_states};
use crate::traffic::drops::Reason;

/// `mtu` is what is left for pods.
pub(super) fn all_encrypted(cluster: &Cluster, mtu: usize) -> Result<()> {
    heard_between_pods(cluster, mtu)?.check_encrypted()
}

pub(super) fn between_pods_encrypted(cluster: &Cluster, mtu: usize) -> Result<()> {
    let mut heard = heard_between_pods(cluster, mtu)?;
    heard.clear.retain(|line| {
        !cluster.nodes.iter().any(|node| [false, true].iter().any(|v6| line.contains(&format!("{} ", node.ip(*v6)))))
    });
    heard.check_encrypted()
}

fn heard_between_pods(cluster: &Cluster, mtu: usize) -> Result<Heard> {
    full_packets_stay_whole(cluster, mtu)?;
    let wiretap = Wiretap::start(&cluster.mesh.plan)?;
    both_families(|ipv6| between_pods(cluster, ipv6))?;
    wiretap.stop()
}

fn between_pods(cluster: &Cluster, ipv6: bool) -> Result<()> {
    cluster.client.exchange(cluster.far.at(ipv6, PORT))?;
    cluster.client.exchange(cluster.service(ipv6, "app=far", &json!({}))?.cluster_ip).map(drop)
}

/// Cilium's issues 42837 and 46100: the encryption's own packets were too large.
fn full_packets_stay_whole(cluster: &Cluster, mtu: usize) -> Result<()> {
    let wiretap = Wiretap::start(&cluster.mesh.plan)?;
    [false, true].into_iter().try_for_each(|ipv6| underlay::carries(cluster, ipv6, mtu))?;
    let heard = wiretap.stop()?;
    ensure!(heard.encrypted > 0 && heard.fragments == 0, "{heard:?}");
    Ok(())
}

/// Cilium's issues 37919 and 47176: a node's own connections did not know the smaller MTU.
pub(super) fn between_nodes(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, far, nodes: [node, other], .. } = cluster;
    let wiretap = Wiretap::start(&cluster.mesh.plan)?;
    for (from, to) in [(node, other), (node, far), (client, other)] {
        let connection = from.connect(to.at(ipv6, PORT))?;
        connection.echo()?;
        ensure!(connection.seen_as == from.ip(ipv6), "{} is seen as {}", from.netns, connection.seen_as);
    }
    ensure!(wiretap.stop()?.fragments == 0, "encrypted packets are cut into fragments");
    node.exchange(other.at(ipv6, PORT))?;
    let route = |port| node.run(&format!("ip route get {} ipproto tcp dport {port}", other.ip(ipv6)));
    ensure!(route(2379)?.contains("dev eth0") && route(22)?.contains("dev causeway_wg0"), "{}", route(2379)?);
    node.is_refused(other.at(ipv6, 2379))
}

pub(crate) fn node_ports(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { outside, client, nodes: [node, other], .. } = cluster;
    let port = cluster.service(ipv6, "app=far", &json!({"type": "NodePort"}))?.node_port;
    for from in [outside, client] {
        [node, other].iter().try_for_each(|to| from.exchange(to.at(ipv6, port)).map(drop))?;
    }
    Ok(())
}

/// Regression: the hop was in the clear. That of datagrams still is, so that a server which is bound to no address can answer.
pub(super) fn connections_to_backends_on_nodes_are_covered(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { outside, nodes: [_, other], capture, .. } = cluster;
    let service = cluster.service(ipv6, "", &json!({"type": "LoadBalancer"}))?;
    cluster.set_backend(&service, other.at(ipv6, PORT))?;
    outside.connect(service.balancer)?.echo()?;
    capture.expecting_clear(|| outside.exchange(service.balancer).map(drop))
}

/// A node that has learnt a smaller MTU for another one cuts the encryption's own packets, too.
pub(super) fn encrypted_fragments_pass(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, far, nodes: [node, other], .. } = cluster;
    node.run(&format!("ip route replace {} dev eth0 mtu lock 1300", other.ip(ipv6)))?;
    client.exchange(far.at(ipv6, PORT))?;
    node.run(&format!("ip route del {} dev eth0", other.ip(ipv6))).map(drop)
}

/// What Envoy passes on to a node's address would be masqueraded, and so in the clear.
pub(super) fn a_proxy_reaches_a_node(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, nodes: [_, other], .. } = cluster;
    let _server = testbed::http::Server::start(&other.netns, "node", 8090)?;
    let ports = json!([{"ports": [{"port": "8090", "protocol": "TCP"}], "rules": {"http": [{"path": "/open"}]}}]);
    let spec = json!({"endpointSelector": {"matchLabels": {"app": "client"}}, "egress": [{"toEntities": ["remote-node"], "toPorts": ports}]});
    let manifests = cluster.mesh.manifests("east")?;
    manifests.policy("demo", "proxy", &spec)?;
    let asks = |path: &str| {
        client.run(&format!(
            "curl -s -m 5 --noproxy '*' -o /dev/null -w '%{{http_code}}' http://{}{path}",
            other.at(ipv6, 8090)
        ))
    };
    let answered = wait_until("the rule holds", SETTLE * 3, || {
        let codes = [asks("/open")?, asks("/closed")?];
        ensure!(codes == ["200", "403"], "{codes:?}");
        Ok(())
    });
    manifests.remove_policy("demo", "proxy")?;
    wait_until("the rule is gone", SETTLE, || client.connect(cluster.far.at(ipv6, PORT)))?;
    answered
}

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

/// Regression: with `--encrypt-node`, two clusters needed each other's keys to read each other's keys.
pub(super) fn stores_are_reached_without_a_key(cluster: &mut Cluster) -> Result<()> {
    let takes = |cluster: &Cluster, port: u16, device: &str| {
        let [node, other] = &cluster.nodes;
        let _store = other.enter(|| TcpListener::bind(other.at(false, port)))?;
        wait_until(&format!("port {port} takes {device}"), CONVERGE, || {
            let there = node.run(&format!("ip route get {} ipproto tcp dport {port}", other.ip(false)))?;
            let back = other.run(&format!("ip route get {} ipproto tcp sport {port}", node.ip(false)))?;
            ensure!(there.contains(device) && back.contains(device), "{there}{back}");
            ensure!(node.failure(other.at(false, port), SETTLE)?.is_none(), "nothing answers");
            Ok(())
        })
    };
    takes(cluster, 12479, "eth0").context("the default of the API server")?;
    takes(cluster, 23790, "causeway_wg0").context("control")?;
    std::fs::write(cluster.mesh.cluster("east")?.mesh.join("west"), "endpoints: [http://192.168.240.99:23790]")?;
    takes(cluster, 23790, "eth0").context("a port of a client file")?;

    // Such a node, or one of an earlier release, would drop it in the clear.
    restart_with(&mut cluster.mesh, "east-2", &["--node-encryption-mesh-ports=32379".to_owned()])?;
    wait_for_states(&cluster.mesh, &["east-1", "east-2"], &["encrypted"])?;
    takes(cluster, 12479, "causeway_wg0").context("a port that only the client has")?;
    takes(cluster, 32379, "causeway_wg0").context("a port that only the server has")?;

    restart_with(&mut cluster.mesh, "east-2", &["--node-encryption-clear-ports=2379,9000".to_owned()])?;
    takes(cluster, 9000, "causeway_wg0").context("an option of the server alone")?;
    takes(cluster, 6443, "causeway_wg0").context("an option of the client alone")?;

    restart_with(&mut cluster.mesh, "east-2", &["--node-encryption-opt-out-labels=!none".to_owned()])?;
    shows(&cluster.mesh, "east-1", "node east/east-2: what the nodes themselves send each other is NOT encrypted")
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
        |verb: &str| other.run(&format!("for n in $(seq 32); do ip address {verb} 198.51.100.$n/32 dev eth0; done"));
    further("add")?;
    shows(mesh, "east-2", "This node has more than 32 addresses")?;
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
    let rule = format!("iifname eth0 {family} saddr {} {family} daddr {} counter;", to.ip(), near.ip(ipv6));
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

/// Regression: the route with the lost address as its source was refused, and none after it was written.
pub(super) fn ipv4_outlives_the_nodes_address_of_ipv6(cluster: &mut Cluster) -> Result<()> {
    let Cluster { client, far, nodes: [node, _], .. } = cluster;
    node.run(&format!("ip address del {}/64 dev eth0", node.ip(true)))?;
    node.run("ip -6 route flush table 2054; ip route flush table 2055")?;
    wait_until("the routes are back", SETTLE * 2, || client.exchange(far.at(false, PORT)).map(drop))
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

/// Regression: routing sent the replies to the card for their clear port, where they were dropped for their final one.
pub(super) fn a_translated_clear_port_is_reached_encrypted(cluster: &Cluster) -> Result<()> {
    let [node, other] = &cluster.nodes;
    let _server = other.enter(|| TcpListener::bind(other.at(false, 6443)))?;
    let rule = format!("tcp dport 4002 dnat to {}", other.at(false, 6443));
    other.run(&format!(
        "nft 'table ip published {{ chain in {{ type nat hook prerouting priority -100; {rule}; }}; }}'"
    ))?;
    let wiretap = Wiretap::start(&cluster.mesh.plan)?;
    let failure = node.failure(other.at(false, 4002), SETTLE)?;
    let heard = wiretap.stop()?;
    other.run("nft delete table ip published")?;
    ensure!(failure.is_none(), "{failure:?}");
    heard.check_encrypted()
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
