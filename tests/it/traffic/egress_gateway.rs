//! Selected pods reach the outside through a gateway node.

use std::net::{IpAddr, TcpStream, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use netlink::Namespace;
use serde_json::{Value, json};
use testbed::demo::SETTLE;
use testbed::{PodSpec, wait_until};

use super::cluster::Cluster;
use super::defaults;
use super::peer::{ANSWER, Connection, PORT, Peer};
use super::site::Link;
use crate::traffic::drops::Reason;

const KIND: &str = "CiliumEgressGatewayPolicy";

pub(super) fn selected_pods_get_its_address(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, near, far, nodes, outside, .. } = cluster;
    let (to, egress_ip) = (outside.at(ipv6, PORT), if ipv6 { "fd00:240::77" } else { "192.168.240.77" });
    let apply = |node: &str, mut gateway: Value, excluded: &[String]| {
        gateway["nodeSelector"] = json!({"matchLabels": {"kubernetes.io/hostname": node}});
        let selector = json!({
            "podSelector": {"matchLabels": {"tier": "web"}},
            "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "demo"}},
        });
        let all = ["0.0.0.0/0", "::/0"];
        let spec = json!({"selectors": [selector], "destinationCIDRs": all, "excludedCIDRs": excluded, "egressGateway": gateway});
        cluster.apply("cilium.io/v2", KIND, &spec)
    };
    let is_seen = |pod: &Peer, ip: IpAddr| {
        wait_until(&format!("{} is seen as {ip}", pod.netns), SETTLE * 2, || {
            pod.gets_an_answer(to)?;
            ensure!(pod.connect(to)?.seen_as == ip);
            pod.exchange(to).map(drop)
        })
    };
    apply("east-1", json!({"egressIP": egress_ip}), &[])?;
    cluster.shows("status --verbose", "no device of this node has its egressIP")?;
    wait_until("nothing leaves with another address", SETTLE, || {
        // The packets of `far` get as far as the gateway's end of the tunnel.
        far.is_dropped(to, Reason::NoLocalPod).and(near.is_dropped(to, Reason::NoEgressGateway))
    })?;
    nodes[0].run(&format!("ip address add {egress_ip} dev eth0 nodad preferred_lft 0"))?;
    is_seen(far, egress_ip.parse()?)?;
    is_seen(near, egress_ip.parse()?)?;
    nodes[0].run(&format!("ip address flush dev eth0 to {egress_ip}"))?;

    apply("east-2", json!({"interface": "eth0"}), &[])?;
    is_seen(near, nodes[1].ip(ipv6))?;
    is_seen(client, nodes[0].ip(ipv6))?;
    cluster.shows("bpf egress list", &format!("gateway {}", nodes[1].ip(false)))?;
    ensure!(near.connect(nodes[1].at(ipv6, PORT))?.seen_as == near.ip(ipv6), "traffic within the cluster is diverted");
    outside.connect(cluster.service(ipv6, "app=near", &json!({"type": "LoadBalancer"}))?.balancer)?.echo()?;

    apply("nowhere", json!({}), &[])?;
    wait_until("without a gateway nothing leaves", SETTLE, || near.is_dropped(to, Reason::NoEgressGateway))?;
    apply("nowhere", json!({}), &[format!("{}/24", to.ip())])?;
    is_seen(near, nodes[0].ip(ipv6))?;
    cluster.delete(KIND)
}

/// A new policy reset open connections, and so did its removal. Datagrams kept their former source for ever.
pub(super) fn connections_keep_their_way_and_datagrams_follow(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { near, far, nodes, outside, .. } = cluster;
    let to = outside.at(ipv6, PORT);
    let pods = [near, far];
    let listener = outside.enter(|| UdpSocket::bind(outside.at(ipv6, PORT + 1)))?;
    listener.set_read_timeout(Some(Duration::from_millis(300)))?;
    let sockets = [near.udp(listener.local_addr()?)?, far.udp(listener.local_addr()?)?];
    let mut open = Vec::new();
    let mut come_from = |sources: [IpAddr; 2]| {
        for ((pod, socket), source) in pods.into_iter().zip(&sockets).zip(sources) {
            open.push(wait_until(&format!("{} is seen as {source}", pod.netns), SETTLE * 2, || {
                pod.gets_an_answer(to)?;
                let connection = pod.connect(to)?;
                ensure!(connection.seen_as == source, "it is {}", connection.seen_as);
                Ok(connection)
            })?);
            wait_until(&format!("the datagrams of {} come from {source}", pod.netns), SETTLE, || {
                let (_, from) = socket.send(b"x").and_then(|_| listener.recv_from(&mut [0]))?;
                ensure!(from.ip() == source, "they come from {from}");
                Ok(())
            })?;
        }
        let echo = |old: &Connection| old.echo().with_context(|| format!("the connection from {}", old.seen_as));
        open.iter().try_for_each(echo).with_context(|| format!("when new ones come from {sources:?}"))
    };
    let own = nodes.each_ref().map(|node| node.ip(ipv6));
    let range = format!("{}/{}", to.ip(), if ipv6 { 128 } else { 32 });
    come_from(own)?;
    for source in if ipv6 { ["fd00:240::71", "fd00:240::72"] } else { ["192.168.240.71", "192.168.240.72"] } {
        nodes[1].run(&format!("ip address add {source} dev eth0 nodad preferred_lft 0"))?;
        through(cluster, &["east-2"], &range, json!({"egressIP": source}))?;
        come_from([source.parse()?; 2])?;
    }
    cluster.delete(KIND)?;
    come_from(own)?;
    nodes[1].run("ip address flush dev eth0 deprecated").map(drop)
}

/// A policy for the pods with the label `tier=web`, whose gateway is one of these nodes.
fn through(cluster: &Cluster, nodes: &[&str], range: &str, mut gateway: Value) -> Result<()> {
    gateway["nodeSelector"] =
        json!({"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": nodes}]});
    let selectors = json!([{"podSelector": {"matchLabels": {"tier": "web"}}}]);
    cluster.apply(
        "cilium.io/v2",
        KIND,
        &json!({"selectors": selectors, "destinationCIDRs": [range], "egressGateway": gateway}),
    )
}

/// Only a rule for its address leads to the router of the gateway's card, which has a strict reverse path filter.
pub(super) fn leaves_through_a_second_card(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let (node, site, ip) = (&cluster.nodes[1], &cluster.sites[0], if ipv6 { "ip -6" } else { "ip" });
    for link in [Link::Card, Link::Tun] {
        let wire = site.connect(node, link, false)?;
        let (source, device) = (wire.node_ip(ipv6), &wire.device);
        node.run(&format!(
            "sysctl -qw net.ipv4.conf.{device}.rp_filter=1
             {ip} route add default via {} dev {device} table 100; {ip} rule add from {source} lookup 100",
            wire.router_ip(ipv6)
        ))?;
        through(cluster, &["east-2"], &site.range(ipv6), json!({"egressIP": source}))?;
        for pod in [&cluster.near, &cluster.far] {
            let to = site.host.at(ipv6, PORT);
            wait_until("the gateway works", SETTLE * 2, || pod.gets_an_answer(to))?;
            let connection = wait_until("the gateway works", SETTLE, || pod.connect(to))?;
            ensure!(connection.seen_as == source, "the host sees {}", connection.seen_as);
            connection.echo()?;
        }
        node.run(&format!("{ip} rule del from {source} lookup 100"))?;
    }
    cluster.delete(KIND)
}

/// With three nodes.
pub(super) fn another_node_takes_over(cluster: &mut Cluster) -> Result<()> {
    let (second, third) = (cluster.mesh.node("east-2")?.clone(), cluster.mesh.node("east-3")?.clone());
    let to = cluster.outside.at(false, PORT);
    through(cluster, &["east-2", "east-3"], &format!("{}/32", to.ip()), json!({}))?;
    let is_seen = |pod: &Peer, ip: IpAddr| {
        pod.gets_an_answer(to)?;
        ensure!(pod.connect(to)?.seen_as == ip);
        Ok(())
    };
    wait_until("the first node by name is the gateway", SETTLE * 2, || is_seen(&cluster.near, second.ipv4.into()))?;
    for name in ["new-1", "new-2", "new-3"] {
        let mut spec = PodSpec::new("demo", name, name);
        spec.labels.insert("tier".to_owned(), "web".to_owned());
        let netns = cluster.mesh.add_pod("east", 0, spec)?.netns.clone();
        let stream = Namespace::open(&netns)?.enter(|| TcpStream::connect_timeout(&to, ANSWER))??;
        let seen = Connection::new(stream)?.seen_as;
        ensure!(seen == second.ipv4, "a new pod's first connection comes from {seen}");
    }
    cluster.mesh.network.set_port(&second.uplink, false)?;
    let died = Instant::now();
    wait_until("the next node is the gateway", SETTLE, || is_seen(&cluster.near, third.ipv4.into()))?;
    println!("the gateway was replaced after {:?}", died.elapsed());
    ensure!(died.elapsed() <= Duration::from_secs(5), "it took {:?}", died.elapsed());
    // An upgrade from 0.2.0 replaced a working gateway whose host policy allowed no ping.
    defaults::restart(cluster, "0.2.0")?;
    let has_the_first = || cluster.shows("bpf egress list", &format!("gateway {}", second.ipv4));
    has_the_first()?;
    std::thread::sleep(Duration::from_millis(1500));
    has_the_first().context("when a first ping would have been missed")?;
    cluster.mesh.network.set_port(&second.uplink, true)?;
    defaults::restart(cluster, "0.4.0")?;
    cluster.delete(KIND)
}
