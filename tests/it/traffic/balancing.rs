//! How nodes select and reach backends for clients outside.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use serde_json::json;

use super::cluster::Cluster;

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
    testbed::run(&cluster.mesh.plan.underlay, &["sh", "-ec", script]).map(drop)
}

pub(super) fn xdp(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let forwarded = || cluster.metric("cilium_forward_bytes_total{direction=\"SERVICE\"}");
    let far = cluster.service(ipv6, "app=far", &json!({"type": "LoadBalancer"}))?;
    let connection = cluster.outside.exchange(far.balancer)?;
    let before = forwarded()?;
    connection.echo()?;
    let bytes = forwarded()? - before;
    ensure!(bytes >= 100_000.0, "XDP has forwarded {bytes} bytes of 50,000 each way");
    let near = cluster.service(ipv6, "app=near", &json!({"type": "NodePort"}))?;
    cluster.outside.exchange(cluster.nodes[1].at(ipv6, near.node_port)).map(drop)
}
