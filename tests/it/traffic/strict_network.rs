//! Flows between pods and other nodes, on a network that ends every flow whose two directions take different ways.

use anyhow::{Context, Result, ensure};
use serde_json::json;
use testbed::demo::SETTLE;
use testbed::wait_until;

use super::cluster::{BALANCERS, Cluster};
use super::peer::PORT;

/// Gives the nodes a reverse path filter and a firewall that drops invalid packets, and lets the network check sources.
pub(super) fn enforce(cluster: &Cluster) -> Result<()> {
    for (node, plan) in cluster.nodes.iter().zip(&cluster.mesh.cluster("east")?.nodes) {
        node.run(
            "sysctl -qw net.ipv4.conf.eth0.rp_filter=1
             nft 'table inet wall { chain pass { type filter hook forward priority 0; ct state invalid drop; }; }'",
        )?;
        cluster.mesh.network.check_sources(plan, &BALANCERS)?;
    }
    Ok(())
}

/// Without masquerading, and with the host firewall.
pub(super) fn pods_reach_nodes_through_the_tunnel(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, nodes: [_, other], .. } = cluster;
    let connection = client.connect(other.at(ipv6, PORT))?;
    connection.echo()?;
    let seen = connection.seen_as;
    ensure!(seen == client.ip(ipv6), "the node sees {seen}, not the pod");
    client.is_refused(other.at(ipv6, 9))
}

/// With the host firewall, so that they arrive through the tunnel.
pub(super) fn pods_reach_node_ports(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, near, far, nodes: [node, other], .. } = cluster;
    let service = cluster.service(ipv6, "", &json!({"type": "NodePort"}))?;
    let to = other.at(ipv6, service.node_port);
    client.is_refused(to)?;
    for backend in [far, near, client, other, node] {
        cluster.set_backend(&service, backend.at(ipv6, PORT))?;
        client.connect(to)?.echo().with_context(|| backend.netns.clone())?;
    }
    Ok(())
}

pub(super) fn pods_reach_nodes_masqueraded(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, nodes: [node, other], .. } = cluster;
    let to = other.at(ipv6, PORT);
    let open = wait_until("a reply that is too large teaches its sender the MTU", SETTLE * 2, || client.exchange(to))?;
    ensure!(open.seen_as == node.ip(ipv6), "the other node sees {}, not this one", open.seen_as);
    client.is_refused(other.at(ipv6, 9))?;

    let range = format!("{}/{}", to.ip(), if ipv6 { 128 } else { 32 });
    cluster.write_ip_masq_file(&format!("nonMasqueradeCIDRs: ['{range}']"))?;
    cluster.shows("bpf ipmasq list", &range)?;
    let exempt = client.connect(to)?;
    ensure!(exempt.seen_as == client.ip(ipv6), "an exempt node sees {}, not the pod", exempt.seen_as);
    open.echo().context("an open connection changes its way")?;
    cluster.write_ip_masq_file("nonMasqueradeCIDRs: [198.18.0.0/15]")?;
    cluster.shows("bpf ipmasq list", "198.18.0.0/15")?;
    exempt.echo().context("an open connection changes its way")
}
