//! Traffic between the cluster and a host outside of it.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use anyhow::{Context, Result, ensure};
use serde_json::json;
use socket2::{Domain, Socket, Type};
use testbed::demo::SETTLE;
use testbed::wait_until;

use super::cluster::{Cluster, HOST_PORT};
use super::peer::{ANSWER, Connection, PORT, Peer};
use crate::traffic::drops::Reason;

/// Rules like kube-proxy's: it masquerades, unless the external traffic policy is Local.
pub(super) fn through_netfilter(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let (node, near, far) = (&cluster.nodes[0], cluster.near.at(ipv6, PORT), cluster.far.at(ipv6, PORT));
    let family = if ipv6 { "ip6" } else { "ip" };
    node.run(&format!(
        "nft 'table {family} proxy {{
            chain services {{
                type nat hook prerouting priority dstnat
                tcp dport 31001 meta mark set mark or 0x4000 dnat to {near}
                tcp dport 31002 meta mark set mark or 0x4000 dnat to {far}
                tcp dport 31003 dnat to {near}
            }}
            chain masquerading {{
                type nat hook postrouting priority srcnat
                mark and 0x4000 != 0 meta mark set mark xor 0x4000 masquerade
            }}
        }}'"
    ))?;
    for client in [&cluster.outside, &cluster.client, &cluster.far] {
        (31_001..=31_003).try_for_each(|port| client.connect(node.at(ipv6, port))?.echo())?;
    }
    // The node may always reach its pods, but what it masquerades does not come from the node.
    let manifests = cluster.mesh.manifests("east")?;
    let spec = json!({"endpointSelector": {"matchLabels": {"app": "near"}}, "ingress": [{"fromEntities": ["host"]}]});
    manifests.policy("demo", "near", &spec)?;
    wait_until("policy applies", SETTLE, || cluster.outside.is_dropped(node.at(ipv6, 31_001), Reason::Policy))?;
    node.connect(near)?;
    manifests.remove_policy("demo", "near")
}

pub(super) fn node_ports(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { outside, client, far, nodes, .. } = cluster;
    let service = cluster.service(ipv6, "app=far", &json!({"type": "NodePort"}))?;
    for from in [outside, client, far, &nodes[0], &nodes[1]] {
        for node in nodes {
            let to = node.at(ipv6, service.node_port);
            ensure!(from.exchange(to)?.server == "far");
        }
    }
    ensure!(
        outside.connect(nodes[1].at(ipv6, service.node_port))?.seen_as == outside.ip(ipv6),
        "a local backend sees the client"
    );
    ensure!(client.connect(nodes[0].at(ipv6, PORT))?.server == "east-1", "the node's other ports stay its own");
    cluster.shows(&format!("service get {}", nodes[0].at(ipv6, service.node_port)), "NodePort")?;
    cluster.shows("bpf nat list", &format!("TCP OUT {} -> ", far.at(ipv6, PORT)))?;

    let manifests = cluster.mesh.manifests("east")?;
    let spec = json!({"endpointSelector": {"matchLabels": {"app": "far"}}, "ingress": [{"fromEntities": ["cluster"]}]});
    manifests.policy("demo", "far", &spec)?;
    for to in nodes.iter().map(|node| node.at(ipv6, service.node_port)) {
        wait_until("policy sees the world, whichever node forwards", SETTLE, || {
            outside.is_dropped(to, Reason::Policy)
        })?;
        client.connect(to)?;
    }
    manifests.remove_policy("demo", "far")
}

pub(super) fn host_ports(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { outside, client, near, far, nodes, .. } = cluster;
    for from in [outside, client, near, far, &nodes[0]] {
        let connection = wait_until("the host port answers", SETTLE, || from.exchange(nodes[0].at(ipv6, HOST_PORT)))?;
        ensure!(connection.server == "near");
    }
    cluster.shows("service list", "HostPort")?;
    wait_until("the node reaches it at its loopback address", SETTLE, || nodes[0].exchange(loopback(ipv6, HOST_PORT)))?;
    nodes[1].is_refused(loopback(ipv6, HOST_PORT))?;
    client.is_refused(loopback(ipv6, HOST_PORT))?;
    outside.is_refused(nodes[1].at(ipv6, HOST_PORT))
}

fn loopback(ipv6: bool, port: u16) -> SocketAddr {
    if ipv6 { (Ipv6Addr::LOCALHOST, port).into() } else { (Ipv4Addr::LOCALHOST, port).into() }
}

pub(super) fn further_addresses(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { outside, nodes: [node, _], .. } = cluster;
    let port = cluster.service(ipv6, "app=far", &json!({"type": "NodePort"}))?.node_port;
    ensure!(node.exchange(loopback(ipv6, port))?.server == "far");
    let [ip, bits] = if ipv6 { ["fd00:240::200", "128 nodad"] } else { ["192.168.240.200", "32"] };
    node.run(&format!("ip address add {ip}/{bits} dev eth0"))?;
    let floating = SocketAddr::new(ip.parse()?, port);
    wait_until("a floating address has the node port", SETTLE * 2, || outside.connect(floating))?.echo()?;
    node.run(&format!("ip address del {ip}/{bits} dev eth0"))?;
    for page in ["healthz", "livez"] {
        let answer = outside.run(&format!("curl -fsS --noproxy '*' 'http://{}/{page}'", node.at(ipv6, 10_256)))?;
        ensure!(answer.contains("lastUpdated"), "{answer}");
    }
    Ok(())
}

pub(super) fn host_backends(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let service = cluster.service(ipv6, "", &json!({"type": "LoadBalancer"}))?;
    cluster.outside.is_refused(service.balancer)?;
    // The client leaves its checksums to a device, so the node now finishes those of the answers.
    cluster.nodes[0].run("ethtool -K eth0 tx off")?;
    let refused = cluster.outside.is_refused(service.balancer).context("without offloads");
    cluster.nodes[0].run("ethtool -K eth0 tx on").and(refused)?;
    cluster.set_backend(&service, cluster.far.at(ipv6, 9))?;
    cluster.outside.is_refused(service.balancer)?;
    for node in &cluster.nodes {
        cluster.set_backend(&service, node.at(ipv6, PORT))?;
        cluster.outside.exchange(service.balancer)?;
        cluster.client.connect(service.cluster_ip)?.echo()?;
    }
    // As the Service `kubernetes` is, where the API server's host has no agent.
    cluster.set_backend(&service, cluster.outside.at(ipv6, PORT))?;
    cluster.client.connect(service.cluster_ip)?.echo()
}

pub(super) fn load_balancers(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { outside, nodes, .. } = cluster;
    let health = 32_000 + u16::from(ipv6);
    let spec = json!({"type": "LoadBalancer", "externalTrafficPolicy": "Local", "healthCheckNodePort": health});
    let local = cluster.service(ipv6, "app=near", &spec)?;
    ensure!(outside.exchange(local.balancer)?.seen_as == outside.ip(ipv6), "the backend sees the client");
    outside.is_dropped(nodes[1].at(ipv6, local.node_port), Reason::NoBackend)?;
    ensure!(cluster.far.connect(local.balancer)?.server == "near", "the policy is for clients outside");
    for (node, count, code) in [(&nodes[0], 1, 200), (&nodes[1], 0, 503)] {
        let ask = format!("curl -sS --noproxy '*' -w '%{{http_code}}' 'http://{}/healthz'", node.at(ipv6, health));
        let answer = wait_until("the health check port is open", SETTLE, || outside.run(&ask))?;
        ensure!(
            answer.contains(&format!("\"localEndpoints\":{count}")) && answer.ends_with(&code.to_string()),
            "{answer}"
        );
    }
    // Google's load balancers ask at their own address, for which each node has a local route.
    let (balancer, at) = (local.balancer.ip(), SocketAddr::new(local.balancer.ip(), health));
    nodes[0].run(&format!("ip route add local {balancer} dev lo"))?;
    outside.run(&format!("curl -fsS --noproxy '*' --max-time 5 'http://{at}/healthz'"))?;

    let (range, other_family, external) = match ipv6 {
        true => ("fd00:240::/64", "0.0.0.0/0", "[2001:db8::200]:80"),
        false => ("192.168.240.0/24", "::/0", "203.0.113.200:80"),
    };
    let external: SocketAddr = external.parse()?;
    let open =
        cluster.service(ipv6, "app=far", &json!({"type": "LoadBalancer", "loadBalancerSourceRanges": [range]}))?;
    outside.exchange(open.balancer)?;
    nodes[0].connect(open.balancer)?;
    cluster.client.is_dropped(open.balancer, Reason::SourceRange)?;
    cluster.explains(&cluster.client, open.balancer, "admits only its loadBalancerSourceRanges")?;
    cluster.client.connect(open.cluster_ip)?;
    cluster.shows("bpf lb list --source-ranges", range)?;
    let ranges = [other_family, "10.1.1.0/24", "fd10:1:1::/64"];
    let spec = json!({"type": "LoadBalancer", "loadBalancerSourceRanges": ranges, "externalIPs": [external.ip()]});
    let for_pods = cluster.service(ipv6, "app=far", &spec)?.balancer;
    outside.is_dropped(for_pods, Reason::SourceRange)?;
    cluster.client.connect(for_pods)?;
    ensure!(nodes[0].failure(for_pods, ANSWER)? == Some(ErrorKind::PermissionDenied), "the node is admitted");
    outside.is_dropped(external, Reason::SourceRange)?;
    let unguarded = SocketAddr::new(if ipv6 { "2001:db8::201" } else { "203.0.113.201" }.parse()?, 80);
    cluster.service(ipv6, "app=far", &json!({"externalIPs": [unguarded.ip()]}))?;
    outside.exchange(unguarded).map(drop)
}

/// Regression: none of these annotations had an effect, and a list of denied clients admitted only those.
pub(super) fn annotations_restrict_services(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { outside, client, nodes, mesh, .. } = cluster;
    let annotated = |name: &str, value: &str, ranges: &[String]| {
        let annotations = json!({format!("service.cilium.io/{name}"): value});
        let spec = json!({"type": "LoadBalancer", "annotations": annotations, "loadBalancerSourceRanges": ranges});
        cluster.write_service(ipv6, "app=far", &spec)
    };
    let answers = |from: &Peer, to| wait_until("the Service answers", SETTLE, || from.connect(to));

    let denying = annotated("src-ranges-policy", "deny", &[ipnet::IpNet::from(outside.ip(ipv6)).to_string()])?;
    answers(client, denying.balancer)?;
    outside.is_dropped(denying.balancer, Reason::SourceRange)?;

    let balancer = annotated("type", "LoadBalancer", &[])?;
    answers(outside, balancer.balancer)?;
    outside.is_refused(nodes[0].at(ipv6, balancer.node_port))?;

    let labels = json!({"service.cilium.io/node": "edge"});
    let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "east-2", "labels": labels}});
    mesh.manifests("east")?.write("edge.json", &node.to_string())?;
    let at_edge = annotated("node", "edge", &[])?;
    answers(outside, nodes[1].at(ipv6, at_edge.node_port))?;
    // The first node has read that Service when it serves a later one.
    cluster.service(ipv6, "app=far", &json!({}))?;
    outside.is_refused(nodes[0].at(ipv6, at_edge.node_port))?;
    mesh.manifests("east")?.remove("edge.json")
}

pub(super) fn masquerading(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { outside, client, nodes, .. } = cluster;
    let (to, pod, node) = (outside.at(ipv6, PORT), client.ip(ipv6), nodes[0].ip(ipv6));
    wait_until("a reply that is too large teaches its sender the MTU", SETTLE * 2, || client.exchange(to))?;
    ensure!(client.connect(to)?.seen_as == node, "the outside sees the node");
    client.is_refused(outside.at(ipv6, 9))?;

    outside.run(&format!("ip route add {pod} via {node}"))?;
    outside.connect(client.at(ipv6, PORT))?.echo()?;
    let write = |text: &str| cluster.write_ip_masq_file(text);
    let range = format!("{}/{}", to.ip(), if ipv6 { 128 } else { 32 });
    write(&format!("nonMasqueradeCIDRs: ['{range}']"))?;
    cluster.shows("bpf ipmasq list", &range)?;
    write("nonMasqueradeCIDRs: [office]")?;
    cluster.shows("status --verbose", "\"office\" is no range")?;
    let exempt = client.connect(to)?;
    ensure!(exempt.seen_as == pod, "the last valid file stays in force");
    write("nonMasqueradeCIDRs: [198.18.0.0/15]")?;
    cluster.shows("bpf ipmasq list", "198.18.0.0/15")?;
    wait_until("the exemption ends", SETTLE, || {
        ensure!(client.connect(to)?.seen_as == node);
        Ok(())
    })?;
    exempt.echo().context("an open connection is masqueraded when its exemption ends")?;
    outside.run(&format!("ip route del {pod}")).map(drop)
}

/// Both flows leave the node from the router's address. The node's own timed out when a translation had its port.
pub(super) fn a_translation_leaves_the_node_its_own_ports(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { outside, far, nodes: [node, _], .. } = cluster;
    let service = cluster.service(ipv6, "app=far", &json!({"type": "NodePort"}))?;
    let router = cluster.router("east-1", ipv6)?;
    let own = |port| {
        let socket = node.enter(|| Socket::new(Domain::for_address(far.at(ipv6, PORT)), Type::STREAM, None))?;
        socket.bind(&SocketAddr::new(router, port).into())?;
        socket.connect_timeout(&far.at(ipv6, PORT).into(), ANSWER).context("the node's own connection")?;
        Connection::new(socket.into())
    };
    let from_outside = |port| outside.connect_from(port, node.at(ipv6, service.node_port));
    let open = [from_outside(40_001)?, own(40_001)?, own(40_002)?, from_outside(40_002)?];
    ensure!(open.iter().all(|connection| connection.seen_as == router), "control: they do not share an address");
    open.iter().try_for_each(Connection::echo)
}
