//! The ways between two nodes that encrypt.

use std::io::ErrorKind;
use std::net::TcpListener;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use testbed::demo::SETTLE;
use testbed::{Heard, Wiretap, wait_until};

use super::super::cluster::Cluster;
use super::super::peer::PORT;
use super::super::{both_families, underlay};
use super::life::shows;
use super::{CONVERGE, restart_with, wait_for_states};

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

/// Regression: the error kept the address of the backend's node, which WireGuard takes from no other. So did "too big".
pub(super) fn an_error_passes_a_node_port(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { near, nodes: [node, other], .. } = cluster;
    let (family, expected) =
        if ipv6 { ("-6", ErrorKind::PermissionDenied) } else { ("-4", ErrorKind::HostUnreachable) };
    let to = other.at(ipv6, cluster.service(ipv6, "app=near", &json!({"type": "NodePort"}))?.node_port);
    node.connect(to).context("control")?;
    let rule = format!("priority 50 iif causeway_wg0 to {} prohibit", near.ip(ipv6));
    node.run(&format!("ip {family} rule add {rule}"))?;
    let error = node.failure(to, SETTLE)?;
    node.run(&format!("ip {family} rule del {rule}"))?;
    ensure!(error == Some(expected), "{error:?}");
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
