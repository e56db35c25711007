//! The node itself: its own processes, its devices, and restarts of its agent.

use std::io::ErrorKind;
use std::net::UdpSocket;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use testbed::demo::SETTLE;
use testbed::wait_until;

use super::cluster::{Cluster, HOST_PORT};
use super::peer::{ANSWER, Connection, PORT};

pub(super) fn sockets(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let (node, outside) = (&cluster.nodes[0], &cluster.outside);
    let service = cluster.service(ipv6, "", &json!({"externalIPs": [outside.ip(ipv6)]}))?;
    let to = service.cluster_ip;
    ensure!(node.failure(to, ANSWER)? == Some(ErrorKind::ConnectionRefused), "without backends it is refused");
    // No other Service has this backend.
    cluster.set_backend(&service, cluster.client.at(ipv6, PORT))?;
    ensure!(node.exchange(to)?.stream.peer_addr()? == to, "the process sees the Service's address");
    ensure!(outside.failure(to, ANSWER)?.is_some(), "another namespace of the same cgroup is served");
    node.is_refused(outside.at(ipv6, 80)).context("an external IP must not capture the node's connections")?;
    cluster.shows("bpf socknat list", &to.to_string())?;

    let unconnected = node.enter(|| UdpSocket::bind("[::]:0"))?;
    unconnected.set_read_timeout(Some(ANSWER))?;
    unconnected.send_to(b"x", if ipv6 { to } else { format!("[::ffff:{}]:80", to.ip()).parse()? })?;
    let (_, from) = unconnected.recv_from(&mut [0])?;
    ensure!((from.ip().to_canonical(), from.port()) == (to.ip(), 80), "the answer comes from {from}");

    let (orphan, direct) = (node.udp(to)?, node.udp(cluster.client.at(ipv6, PORT))?);
    cluster.set_backend(&service, cluster.far.at(ipv6, PORT))?;
    wait_until("the socket is told that its backend is gone", SETTLE, || orphan.take_error()?.context("no error"))?;
    ensure!(direct.take_error()?.is_none(), "a socket that named no Service is aborted");
    Ok(())
}

/// A node may use its own node port although the policy is `Local` and the backend is on another node.
pub(super) fn bound_sockets_keep_their_address(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { nodes: [node, _], far, .. } = cluster;
    let service = cluster.service(ipv6, "", &json!({"type": "NodePort", "externalTrafficPolicy": "Local"}))?;
    cluster.set_backend(&service, far.at(ipv6, PORT))?;
    for to in [far.at(ipv6, PORT), service.cluster_ip, node.at(ipv6, service.node_port)] {
        let connection = node.connect_from(0, to)?;
        connection.echo()?;
        ensure!(connection.seen_as == node.ip(ipv6), "through {to} the pod sees {}", connection.seen_as);
    }
    Ok(())
}

pub(super) fn per_packet(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { nodes: [node, other], near, far, outside, .. } = cluster;
    node.run(&format!("ip route add default via {}", outside.ip(ipv6)))?;
    let service = cluster.service(ipv6, "", &json!({}))?;
    node.is_refused(service.cluster_ip)?;
    for backend in [near, far, other, outside, node] {
        cluster.set_backend(&service, backend.at(ipv6, PORT))?;
        node.connect(service.cluster_ip)?.echo().with_context(|| backend.netns.clone())?;
    }
    cluster.set_backend(&service, far.at(ipv6, PORT))?;
    node.exchange(service.cluster_ip).map(drop)
}

/// A second device gets the default route while the agent runs, and then another address.
pub(super) fn new_device(cluster: &Cluster) -> Result<()> {
    let (node, outside) = (&cluster.nodes[1], &cluster.outside);
    node.run(&format!(
        "ip link add eth1 up type veth peer name eth1 netns {}; ip route add default dev eth1",
        outside.netns
    ))?;
    outside.run("ip link set eth1 up; ip address add 198.51.100.1/24 dev eth1")?;
    let to = ([198, 51, 100, 1], PORT).into();
    for (ip, then) in [("198.51.100.2", ""), ("198.51.100.3", "ip address del 198.51.100.2/32 dev eth1")] {
        node.run(&format!("ip address add {ip}/32 dev eth1; {then}"))?;
        wait_until(&format!("pods are masqueraded as {ip}"), SETTLE * 2, || {
            cluster.far.gets_an_answer(to)?;
            let seen = cluster.far.connect(to)?.seen_as;
            ensure!(seen.to_string() == ip, "the outside sees {seen}");
            Ok(())
        })?;
    }
    node.run("ip link del eth1").map(drop)
}

/// Connections outlive the agent and a change of its attachment. Without the options, nothing of it stays.
pub(super) fn restarts(cluster: &mut Cluster) -> Result<()> {
    let service = cluster.service(false, "app=far", &json!({"type": "NodePort"}))?;
    let (node_port, outside) = (cluster.nodes[0].at(false, service.node_port), cluster.outside.at(false, PORT));
    let connect = |cluster: &Cluster| -> Result<_> {
        Ok([
            cluster.outside.connect(node_port)?,
            cluster.client.connect(outside)?,
            cluster.outside.connect(cluster.nodes[0].at(false, HOST_PORT))?,
            cluster.nodes[0].connect(service.cluster_ip)?,
        ])
    };
    let (plan, node) = (cluster.mesh.cluster("east")?.clone(), cluster.mesh.node("east-1")?.clone());
    let open = connect(cluster)?;
    let flags = cluster.mesh.plan.agent_flags.clone();
    for flags in [[flags.clone(), vec!["--enable-tcx=false".to_owned()]].concat(), flags, Vec::new()] {
        cluster.mesh.agents.get_mut(&node.name).context("the node has an agent")?.kill()?;
        open.iter().chain(&connect(cluster)?).try_for_each(Connection::echo)?;
        cluster.mesh.plan.agent_flags = flags;
        cluster.mesh.start_agent(&plan, &node)?;
        cluster.mesh.wait_ready(&node)?;
    }
    cluster.outside.is_refused(node_port)?;
    cluster.client.gets_no_answer(outside)?;
    ensure!(cluster.nodes[0].failure(service.cluster_ip, ANSWER)?.is_some(), "the node still reaches Services");
    cluster.shows(
        "status --verbose",
        "has no effect without the agent's option enable-host-port or kube-proxy-replacement",
    )
}
