//! How nodes select and reach backends for clients outside.

use std::collections::BTreeSet;
use std::io::{ErrorKind, Read, Write};
use std::net::IpAddr;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use testbed::demo::SETTLE;
use testbed::wait_until;

use super::cluster::{Cluster, Service};
use super::fast_paths::xdp::prepare_old_veth;
use super::peer::{PORT, pattern};
use super::site::Link;

pub(super) fn maglev(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let more = json!({"type": "NodePort", "annotations": {"service.cilium.io/lb-algorithm": "maglev"}});
    let service = cluster.service(ipv6, "tier=web", &more)?;
    let mut reached = BTreeSet::new();
    for port in 6400..6424 {
        let via = |node: usize| cluster.outside.connect_from(port, cluster.nodes[node].at(ipv6, service.node_port));
        let (one, other) = (via(0)?.server, via(1)?.server);
        ensure!(one == other, "from port {port}, one node selects {one} and the other {other}");
        reached.insert(one);
    }
    ensure!(reached.len() == 2, "only {reached:?} answers");
    cluster.shows("bpf lb maglev list", ": 8190")?;
    cluster.explains(
        &cluster.outside,
        cluster.nodes[0].at(ipv6, service.node_port),
        "NodePort: one of 2 chosen by Maglev",
    )?;
    cluster.explains(&cluster.outside, service.cluster_ip, "which the outside cannot reach")
}

pub(super) fn direct_return(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let more = json!({"type": "LoadBalancer", "annotations": {"service.cilium.io/forwarding-mode": "dsr"}});
    let (service, outside) = (cluster.service(ipv6, "app=far", &more)?, &cluster.outside);
    let node_port = cluster.nodes[0].at(ipv6, service.node_port);
    for to in [service.balancer, node_port] {
        ensure!(outside.exchange(to)?.seen_as == outside.ip(ipv6), "the backend does not see the client");
    }
    // These cannot be answered directly: a client in the cluster, and a first datagram without room for the option.
    cluster.far.connect(node_port)?.echo()?;
    let socket = outside.udp(service.balancer)?;
    socket.send(&[7; 1350])?;
    ensure!(socket.recv(&mut [0; 1400])? == 1350);
    Ok(())
}

/// Makes the first node's link behave like a cable. The second one keeps the unfinished checksums of virtual devices.
pub(super) fn prepare_for_xdp(cluster: &Cluster) -> Result<()> {
    let script = "ethtool -K up11 gro on tx off; ethtool -K up12 gro on";
    testbed::run(&cluster.mesh.plan.underlay, &["sh", "-ec", script])?;
    ["up11", "up12"].into_iter().try_for_each(|port| prepare_old_veth(&cluster.mesh.plan.underlay, port))
}

pub(super) fn xdp(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let forwarded = || cluster.metrics()?.counted("cilium_forward_bytes_total", "SERVICE");
    let far = cluster.service(ipv6, "app=far", &json!({"type": "LoadBalancer"}))?;
    let connection = cluster.outside.exchange(far.balancer)?;
    let before = forwarded()?;
    connection.echo()?;
    let bytes = forwarded()? - before;
    ensure!(bytes >= 100_000.0, "XDP has forwarded {bytes} bytes of 50,000 each way");
    let near = cluster.service(ipv6, "app=near", &json!({"type": "NodePort"}))?;
    cluster.outside.exchange(cluster.nodes[1].at(ipv6, near.node_port)).map(drop)
}

/// The driver has such frames in pieces. All devices keep the large MTU afterwards.
pub(super) fn xdp_with_jumbo_frames(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { nodes: [first, second], outside, far, .. } = cluster;
    let ports =
        "for port in $(ip -o link show type veth | awk -F '[:@]' '{print $2}'); do ip link set $port mtu 9000; done";
    testbed::run(&cluster.mesh.plan.underlay, &["sh", "-ec", ports])?;
    [first, second, outside].iter().try_for_each(|host| host.run("ip link set eth0 mtu 9000").map(drop))?;
    outside.run("ethtool -K eth0 tx off")?;
    let forwarded = || cluster.metrics()?.counted("cilium_forward_bytes_total", "SERVICE");
    let socket = outside.udp(cluster.service(ipv6, "app=far", &json!({"type": "LoadBalancer"}))?.balancer)?;
    let (sent, mut back) = (pattern(8900), vec![0; 9000]);
    wait_until("XDP forwards a jumbo frame each way", SETTLE * 3, || {
        // Both ends may remember the smaller MTU.
        [outside, far]
            .iter()
            .try_for_each(|end| end.run("ip -4 route flush cache; ip -6 route flush cache").map(drop))?;
        let before = forwarded()?;
        let length = socket.send(&sent).and_then(|_| socket.recv(&mut back))?;
        ensure!(back[..length] == sent, "the datagram comes back changed");
        let bytes = forwarded()? - before;
        ensure!(bytes > 2.0 * 8900.0, "XDP has forwarded {bytes} bytes");
        Ok(())
    })
}

/// A Service whose backends answer directly, chosen by Maglev.
fn direct(cluster: &Cluster, ipv6: bool, label: &str) -> Result<Service> {
    let annotations = json!({"service.cilium.io/forwarding-mode": "dsr", "service.cilium.io/lb-algorithm": "maglev"});
    cluster.service(ipv6, label, &json!({"type": "LoadBalancer", "annotations": annotations}))
}

/// Makes the host outside send to a Service through a node.
fn route(cluster: &Cluster, service: &Service, node: &str) -> Result<()> {
    let (plan, to) = (cluster.mesh.node(node)?, service.balancer.ip());
    let via: IpAddr = if to.is_ipv6() { plan.ipv6.into() } else { plan.ipv4.into() };
    cluster.outside.run(&format!("ip route replace {to} via {via}")).map(drop)
}

/// With three nodes. The second has the backend.
pub(super) fn direct_replies_have_the_address_that_the_client_knows(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { outside, near, far, .. } = cluster;
    let [one, two] = [direct(cluster, ipv6, "")?, direct(cluster, ipv6, "app=far")?];
    cluster.set_backend(&one, far.at(ipv6, PORT))?;
    for (port, nodes) in (6300..).zip([["east-1", "east-3"], ["east-2", "east-3"], ["east-1", "east-2"]]) {
        route(cluster, &one, nodes[0]).and(route(cluster, &two, nodes[1]))?;
        let open = [outside.connect_from(port, one.balancer)?, outside.connect_from(port, two.balancer)?];
        for connection in [0, 1, 0] {
            ensure!(open[connection].seen_as == outside.ip(ipv6));
            open[connection]
                .echo()
                .with_context(|| format!("connection {connection} of one port through {nodes:?}"))?;
        }
    }
    route(cluster, &two, "east-1")?;
    let first = outside.connect_from(6310, one.balancer)?;
    let second = outside.connect_from(6310, two.balancer)?;
    ensure!(second.seen_as != first.seen_as, "through one node, the second connection of a port is translated");
    first.echo().and(second.echo())?;
    // No other Service has this backend.
    cluster.set_backend(&one, cluster.client.at(ipv6, PORT))?;
    route(cluster, &one, "east-2")?;
    let open = [outside.connect(one.balancer)?, outside.connect(one.balancer)?];
    route(cluster, &one, "east-3")?;
    open[0].echo().context("a connection that has moved to another node")?;
    cluster.set_backend(&one, near.at(ipv6, PORT))?;
    // The node knows the first one, and not the second.
    for mut stream in [&open[0].stream, &open[1].stream] {
        let error = stream.write(b"x").and_then(|_| stream.read(&mut [0])).err().map(|error| error.kind());
        ensure!(error == Some(ErrorKind::ConnectionReset), "a connection whose backend is gone gets {error:?}");
    }
    Ok(())
}

/// A router reports a small MTU to another node than the one that has the connection.
pub(super) fn path_mtu_is_learnt_through_any_node(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let (Cluster { outside, .. }, site) = (cluster, &cluster.sites[0]);
    let (service, third) = (direct(cluster, ipv6, "app=far")?, cluster.mesh.node("east-3")?);
    let wire = site.connect(outside, Link::Card, false)?;
    let (ip, icmp, via) =
        if ipv6 { ("ip -6", "ipv6-icmp", third.ipv6.to_string()) } else { ("ip", "icmp", third.ipv4.to_string()) };
    outside.run(&format!(
        "sysctl -qw net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1
         {ip} route add {} via {} mtu lock 1300
         {ip} route replace {2} via {via} table 9; {ip} rule add ipproto {icmp} to {2} lookup 9",
        site.range(ipv6),
        wire.router_ip(ipv6),
        service.balancer.ip(),
    ))?;
    let connection = wait_until("the site reaches the Service", SETTLE, || site.host.connect(service.balancer))?;
    ensure!(connection.seen_as == site.host.ip(ipv6));
    connection.echo()?;
    let learnt = cluster.far.run(&format!("ip route get {}", site.host.ip(ipv6)))?;
    ensure!(learnt.contains("mtu 1300"), "{learnt}");
    outside.run("sysctl -qw net.ipv4.ip_forward=0 net.ipv6.conf.all.forwarding=0").map(drop)
}
