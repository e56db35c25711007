//! `--enable-host-legacy-routing=false`.

use anyhow::{Context, Result, ensure};
use testbed::demo::SETTLE;
use testbed::wait_until;

use super::matched;
use crate::traffic::cluster::Cluster;
use crate::traffic::peer::{PORT, Peer};
use crate::traffic::site::Link;

/// A firewall that sees a part of a flow ends it (Cilium's issue 14859), so this one drops whatever it sees.
fn passes_a_closed_firewall(cluster: &Cluster, server: &Peer, ipv6: bool) -> Result<()> {
    let Cluster { client, nodes: [node, _], .. } = cluster;
    let talk = || client.exchange(server.at(ipv6, PORT)).and_then(|_| client.is_refused(server.at(ipv6, 9)));
    matched(node, "forward", "counter drop", talk).map(drop)
}

pub(super) fn netfilter_sees_nothing_of_masqueraded_flows(cluster: &Cluster, ipv6: bool) -> Result<()> {
    passes_a_closed_firewall(cluster, &cluster.outside, ipv6)
}

pub(super) fn netfilter_sees_nothing_between_pods(cluster: &Cluster, ipv6: bool) -> Result<()> {
    matched(&cluster.nodes[1], "forward", "counter drop", || passes_a_closed_firewall(cluster, &cluster.far, ipv6))
        .map(drop)
}

/// Only a rule for the pod leads to the site (Cilium's issue 39806), also through a device with a smaller MTU (26128).
pub(super) fn follows_rules_to_any_device(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let (Cluster { client, nodes: [node, _], .. }, site) = (cluster, &cluster.sites[0]);
    let (ip, rule) = (if ipv6 { "ip -6" } else { "ip" }, format!("from {} lookup 11", client.ip(ipv6)));
    node.run(&format!("{ip} rule add {rule}"))?;
    for link in [Link::Card, Link::Bridge, Link::Tun] {
        let wire = site.connect(node, link, false)?;
        node.run(&format!("{ip} route add {} via {} table 11", site.range(ipv6), wire.router_ip(ipv6)))?;
        let connection = wait_until("the pod reaches the site", SETTLE, || client.connect(site.host.at(ipv6, PORT)))?;
        ensure!(connection.seen_as == wire.node_ip(ipv6), "{link:?}: the site sees {}", connection.seen_as);
        matched(node, "forward", "counter drop", || connection.echo()).with_context(|| format!("{link:?}"))?;
    }
    node.run(&format!("{ip} rule del {rule}")).map(drop)
}
