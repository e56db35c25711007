//! An agent with the defaults of an earlier release. `upgrade` has the same with the real ones.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::cluster::Cluster;
use super::drops::Reason;
use super::peer::PORT;
use super::site::Link;

const LOCAL_RANGE: &str = "198.18.7.0/30";
/// An address in the network of the nodes.
const SECONDARY: &str = "192.168.240.67";

/// With masquerading and without kube-proxy.
pub(super) fn those_of_0_2_keep_its_ways(cluster: &mut Cluster) -> Result<()> {
    let spec = json!({"type": "LoadBalancer", "loadBalancerSourceRanges": ["198.51.100.0/24"]});
    let service = cluster.service(false, "app=far", &spec)?;
    let further: SocketAddr = ([192, 168, 240, 66], service.node_port).into();
    let loopback: SocketAddr = ([127, 0, 0, 1], service.node_port).into();
    cluster.nodes[0].run(&format!("ip address add {} dev eth0", further.ip()))?;
    let other_node = cluster.nodes[1].at(false, PORT);
    let masqueraded = cluster.client.connect(other_node)?;
    ensure!(masqueraded.seen_as == cluster.nodes[0].ip(false), "control");
    let way_out = format!("{}/32 dev eth0 src {}", cluster.outside.ip(false), further.ip());
    cluster.nodes[0].run(&format!("ip route add {way_out}"))?;
    cluster.nodes[0].run(&format!("ip route add local {LOCAL_RANGE} dev lo"))?;
    let is_host = |cluster: &Cluster| anyhow::Ok(cluster.causeway("bpf ipcache list")?.contains("198.18.7."));
    let source = |cluster: &Cluster| anyhow::Ok(cluster.client.connect(cluster.outside.at(false, PORT))?.seen_as);

    restart(cluster, "0.2.0")?;
    ensure!(source(cluster)? == cluster.nodes[0].ip(false), "masquerading has taken the route's source");
    ensure!(!is_host(cluster)?, "rules by CIDR no longer match the addresses of a local route");
    let Cluster { client, outside, .. } = &*cluster;
    let plain = client.connect(other_node)?;
    ensure!(plain.seen_as == client.ip(false), "the other node sees {}", plain.seen_as);
    masqueraded.echo().context("a connection from before")?;
    client.connect(service.balancer).context("source ranges are for clients outside")?;
    outside.is_dropped(service.balancer, Reason::SourceRange)?;
    outside.is_refused(further).context("only the node's own address has node ports")?;
    cluster.nodes[0].is_refused(loopback).context("that port is left to the node's own programs")?;
    client.exchange(service.cluster_ip)?;
    let flows = cluster.mesh.node("east-1")?.api("/v1/map/ct4")?.to_string();
    ensure!(flows.contains("UDP"), "{flows}");
    cluster.shows("defaults", "loadBalancerSourceRanges also applies to pods")?;

    restart(cluster, "0.4.0")?;
    plain.echo().context("a connection from before the new defaults")?;
    cluster.client.is_dropped(service.balancer, Reason::SourceRange)?;
    cluster.outside.connect(further)?;
    cluster.nodes[0].connect(loopback)?;
    ensure!(source(cluster)? == further.ip(), "masquerading has not taken the route's source");
    ensure!(is_host(cluster)?, "the addresses of a local route are not the host's");
    cluster.nodes[0].run(&format!("ip route del {way_out}; ip route del local {LOCAL_RANGE} dev lo"))?;
    cluster.nodes[0].run(&format!("ip address del {}/32 dev eth0", further.ip())).map(drop)
}

/// With a site, and a default route at each node.
pub(super) fn those_of_0_2_keep_its_devices_and_its_address(cluster: &mut Cluster) -> Result<()> {
    let service = cluster.service(false, "app=near", &json!({"type": "NodePort"}))?;
    let node = &cluster.nodes[0];
    let card = cluster.sites[0].connect(node, Link::Card, false)?;
    let vpn = cluster.sites[0].connect(node, Link::Tun, true)?;
    let router = cluster.outside.ip(false);
    node.run(&format!(
        "ip address add {SECONDARY}/24 dev eth0
         ip route replace default via {router} src {SECONDARY}
         ip route add default dev {} metric 900",
        vpn.device
    ))?;
    let usual = cluster.mesh.agents["east-1"].command_line().to_vec();
    let mut without_address = usual.clone();
    without_address.retain(|word| !word.starts_with("--ipv4-node="));
    // Each address would have node ports, so only the choice of devices decides.
    without_address.push("--nodeport-addresses=0.0.0.0/0".to_owned());

    restart_as(cluster, without_address, "0.2.0")?;
    let options = cluster.mesh.node("east-1")?.api("/v1/config/options")?;
    ensure!(options["ipv4-node"] == cluster.nodes[0].ip(false).to_string(), "the node is {}", options["ipv4-node"]);
    let at_card = SocketAddr::new(card.node_ip(false), service.node_port);
    cluster.sites[0].router.is_refused(at_card).context("a second card is not served")?;
    cluster.shows("status --verbose", &format!("{} has no masquerading, node ports or host firewall", vpn.device))?;

    restart_as(cluster, usual, "0.4.0")?;
    cluster.sites[0].router.connect(at_card).context("control")?;
    cluster.nodes[0]
        .run(&format!("ip route replace default via {router}; ip address del {SECONDARY}/24 dev eth0"))
        .map(drop)
}

pub(super) fn restart(cluster: &mut Cluster, defaults: &str) -> Result<()> {
    let words = cluster.mesh.agents["east-1"].command_line().to_vec();
    restart_as(cluster, words, defaults)
}

fn restart_as(cluster: &mut Cluster, mut words: Vec<String>, defaults: &str) -> Result<()> {
    words.push(format!("--defaults-of={defaults}"));
    cluster.restart_first_agent_as(words)
}
