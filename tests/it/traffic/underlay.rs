//! The network between nodes: without a tunnel, over IPv6, and when it changes.

use anyhow::{Result, ensure};
use serde_json::json;
use testbed::demo::SETTLE;
use testbed::wait_until;

use super::cluster::Cluster;
use super::peer::PORT;
use crate::traffic::drops::Reason;

pub(super) fn native(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, near, far, nodes, .. } = cluster;
    let to = far.at(ipv6, PORT);
    nodes[0].run("ip link set causeway_vxlan down; ip route flush proto 202; ip -6 route flush proto 202")?;
    let seen_as = wait_until("lost routes come back", SETTLE * 2, || client.connect(to))?.seen_as;
    ensure!(seen_as == client.ip(ipv6), "the pod is masqueraded as {seen_as}");
    carries(cluster, ipv6, 1500)?;
    let manifests = cluster.mesh.manifests("east")?;
    let from_client = json!({"fromEndpoints": [{"matchLabels": {"app": "client"}}]});
    manifests.policy(
        "demo",
        "far",
        &json!({"endpointSelector": {"matchLabels": {"app": "far"}}, "ingress": [from_client]}),
    )?;
    wait_until("policy knows pods by their addresses", SETTLE, || near.is_dropped(to, Reason::Policy))?;
    client.exchange(cluster.service(ipv6, "app=far", &json!({}))?.cluster_ip)?;
    manifests.remove_policy("demo", "far")
}

pub(super) fn over_ipv6(cluster: &Cluster, ipv6: bool) -> Result<()> {
    cluster.shows(&format!("bpf ipcache get {}", cluster.far.ip(ipv6)), &cluster.nodes[1].ip(true).to_string())?;
    cluster.nodes[0].run(&format!("ip route replace blackhole {}", cluster.nodes[1].ip(false)))?;
    cluster.client.exchange(cluster.far.at(ipv6, PORT))?;
    carries(cluster, ipv6, 1430)
}

/// `overhead` is that of the tunnel.
pub(super) fn mtu_follows(cluster: &Cluster, overhead: usize) -> Result<()> {
    let script = "ip link set up11 mtu 9000; ip link set up12 mtu 9000";
    testbed::run(&cluster.mesh.plan.underlay, &["sh", "-ec", script])?;
    let open = cluster.client.connect(cluster.far.at(false, PORT))?;
    for mtu in [9000, 1500] {
        cluster.nodes.iter().try_for_each(|node| node.run(&format!("ip link set eth0 mtu {mtu}")).map(drop))?;
        for ipv6 in [false, true] {
            wait_until(&format!("pods follow the MTU {mtu}"), SETTLE * 6, || carries(cluster, ipv6, mtu - overhead))?;
        }
    }
    open.echo()
}

pub(super) fn address_changes(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let (node, open) = (&cluster.nodes[1], cluster.client.connect(cluster.far.at(false, PORT))?);
    let (new, bits) = if ipv6 { ("fd00:240::88", 64) } else { ("192.168.240.88", 24) };
    node.run(&format!("ip address del {}/{bits} dev eth0; ip address add {new}/{bits} dev eth0 nodad", node.ip(ipv6)))?;
    let row = format!("bpf ipcache get {}", cluster.far.ip(false));
    wait_until("the other node learns the address", SETTLE * 6, || cluster.shows(&row, new))?;
    open.echo()?;
    cluster.far.connect(cluster.client.at(true, PORT))?.echo()
}

/// Packets of exactly this size pass both ways, and nobody cuts them or their tunnel packets into fragments.
pub(super) fn carries(cluster: &Cluster, ipv6: bool, mtu: usize) -> Result<()> {
    let Cluster { client, far, nodes, .. } = cluster;
    let count = "grep FragCreates /proc/net/snmp6; awk '/^Ip: [0-9]/ {print $20}' /proc/net/snmp";
    let fragments =
        || [client, far, &nodes[0], &nodes[1]].iter().map(|peer| peer.run(count)).collect::<Result<Vec<_>>>();
    let (socket, full) = (client.udp(far.at(ipv6, PORT))?, mtu - if ipv6 { 48 } else { 28 });
    for size in [full, full + 1] {
        let before = fragments()?;
        socket.send(&vec![7; size])?;
        ensure!(socket.recv(&mut vec![0; mtu])? == size);
        let cut: Vec<bool> = before.iter().zip(&fragments()?).map(|(before, after)| before != after).collect();
        ensure!(cut == [size > full, size > full, false, false], "{size} bytes are cut by: {cut:?}");
    }
    Ok(())
}
