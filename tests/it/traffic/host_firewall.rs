//! Policies with a `nodeSelector` protect the node, and not what it forwards.

use std::net::{IpAddr, SocketAddr};

use anyhow::Result;
use serde_json::json;
use testbed::demo::SETTLE;
use testbed::wait_until;

use super::cluster::Cluster;
use super::peer::PORT;
use super::site::Link;
use crate::traffic::drops::Reason;

const KIND: &str = "CiliumClusterwideNetworkPolicy";

pub(super) fn only_allowed_peers_pass(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, near, far, nodes: [node, other], outside, .. } = cluster;
    let [to_far, to_near] =
        ["app=far", "app=near"].map(|label| cluster.service(ipv6, label, &json!({"type": "NodePort"})));
    let (to_far, to_near, own) = (to_far?, to_near?, node.at(ipv6, PORT));
    let router = (cluster.router("east-1", ipv6)?, PORT).into();
    far.connect(router)?;
    let spec = json!({
        "nodeSelector": {"matchLabels": {"kubernetes.io/hostname": "east-1"}},
        "ingress": [{"fromEndpoints": [{"matchLabels": {"app": "client"}}]}],
        "egress": [{"toEndpoints": [{"matchLabels": {"app": "far"}}]}, {"toPorts": [{"ports": [{"port": "2379"}]}]}],
    });
    cluster.apply("cilium.io/v2", KIND, &spec)?;
    wait_until("the policy applies", SETTLE, || outside.is_dropped(own, Reason::Policy))?;
    let denied = [
        (near, own),
        (far, own),
        (other, own),
        (far, router),
        (node, outside.at(ipv6, PORT)),
        (node, near.at(ipv6, PORT)),
        (node, to_near.cluster_ip),
    ];
    denied.iter().try_for_each(|(from, to)| from.is_dropped(*to, Reason::Policy))?;
    node.run("ip neigh flush dev eth0")?;
    let allowed = [
        (client, own),
        (node, far.at(ipv6, PORT)),
        (node, to_far.cluster_ip),
        (outside, other.at(ipv6, PORT)),
        (outside, node.at(ipv6, to_far.node_port)),
        (near, outside.at(ipv6, PORT)),
        (far, near.at(ipv6, PORT)),
    ];
    allowed.iter().try_for_each(|(from, to)| from.connect(*to)?.echo())?;
    cluster.explains(outside, own, "default deny")?;
    cluster.delete(KIND)?;
    wait_until("the node is open again", SETTLE, || outside.connect(own)).map(drop)
}

/// A second card, a VPN, an address by a local route, and another node's node port.
pub(super) fn covers_every_way_in(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let (Cluster { nodes: [node, other], outside, client, .. }, site) = (cluster, &cluster.sites[0]);
    let wires = [site.connect(node, Link::Card, false)?, site.connect(node, Link::Tun, true)?];
    let routed: IpAddr = if ipv6 { "2001:db8::207" } else { "203.0.113.207" }.parse()?;
    node.run(&format!("ip route add local {routed} dev eth0"))?;
    let service = cluster.service(ipv6, "", &json!({"type": "NodePort"}))?;
    cluster.set_backend(&service, node.at(ipv6, PORT))?;
    let ways = [
        (&site.router, SocketAddr::new(wires[0].node_ip(ipv6), PORT)),
        (&site.router, SocketAddr::new(wires[1].node_ip(ipv6), PORT)),
        (outside, SocketAddr::new(routed, PORT)),
        (outside, other.at(ipv6, service.node_port)),
    ];
    ways.iter().try_for_each(|(from, to)| wait_until("the way is open", SETTLE, || from.connect(*to))?.echo())?;
    let nodes = json!({"matchLabels": {"kubernetes.io/hostname": "east-1"}});
    cluster.apply("cilium.io/v2", KIND, &json!({"nodeSelector": nodes, "ingress": [{"fromEntities": ["cluster"]}]}))?;
    wait_until("the policy applies", SETTLE, || outside.is_dropped(node.at(ipv6, PORT), Reason::Policy))?;
    // A way is open before the agent has seen its device or address.
    for (from, to) in ways {
        wait_until("the way is closed", SETTLE, || from.is_dropped(to, Reason::Policy))?;
    }
    other.connect(node.at(ipv6, PORT))?;
    client.connect(other.at(ipv6, service.node_port))?.echo()?;
    cluster.delete(KIND)?;
    node.run(&format!("ip route del local {routed} dev eth0"))?;
    wait_until("the node is open again", SETTLE, || outside.connect(node.at(ipv6, PORT))).map(drop)
}
