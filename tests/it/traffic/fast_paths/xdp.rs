//! Flows that XDP forwards from their first packet to their last.

use std::io::Read;
use std::net::{Shutdown, SocketAddr};

use anyhow::{Context, Result, ensure};
use serde_json::json;
use testbed::demo::SETTLE;
use testbed::wait_until;

use super::{is_older_than, matched};
use crate::traffic::cluster::Cluster;
use crate::traffic::drops::Reason;
use crate::traffic::peer::{PORT, Peer};
use crate::traffic::site::Link;

pub(in crate::traffic) fn selects_backends(cluster: &Cluster, ipv6: bool) -> Result<()> {
    for mode in ["snat", "dsr"] {
        let more = json!({"type": "LoadBalancer", "annotations": {"service.cilium.io/forwarding-mode": mode}});
        needs_no_stack(cluster, &cluster.outside, cluster.service(ipv6, "app=far", &more)?.balancer).context(mode)?;
    }
    let range = if ipv6 { "fd99::/64" } else { "198.51.100.0/24" };
    let closed =
        cluster.service(ipv6, "app=far", &json!({"type": "LoadBalancer", "loadBalancerSourceRanges": [range]}))?;
    cluster.outside.is_dropped(closed.balancer, Reason::SourceRange)
}

/// The client is behind another card than the backend (Cilium's pull request 18585), and its router is not known yet (30128).
pub(super) fn forwards_between_cards(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let (Cluster { nodes: [node, _], far, outside, .. }, site) = (cluster, &cluster.sites[0]);
    let wire = site.connect(node, Link::Card, false)?;
    site.router.run("ethtool -K to-20 gro on tx off")?;
    prepare_old_veth(&site.router.netns, "to-20")?;
    node.run(&format!("ip route add {} via {}", site.range(ipv6), wire.router_ip(ipv6)))?;
    let service = cluster.service(ipv6, "", &json!({"type": "LoadBalancer"}))?;
    for backend in [far, outside] {
        cluster.set_backend(&service, backend.at(ipv6, PORT))?;
        node.run("ip neigh flush all")?;
        needs_no_stack(cluster, &site.host, service.balancer).with_context(|| backend.netns.clone())?;
    }
    Ok(())
}

/// Where GRO is not enough for a veth to receive from XDP, it gets a program until the test ends.
pub(in crate::traffic) fn prepare_old_veth(netns: &str, name: &str) -> Result<()> {
    if is_older_than([5, 13]) {
        let attach = || anyhow::Ok(datapath::measure::accept_xdp_frames(netlink::Netlink::open()?.link(name)?.index)?);
        std::mem::forget(netlink::Namespace::open(netns)?.enter(attach)??);
    }
    Ok(())
}

fn needs_no_stack(cluster: &Cluster, client: &Peer, to: SocketAddr) -> Result<()> {
    let talk = || {
        let (mut connection, socket) = (client.connect(to)?, client.udp(to)?);
        connection.echo()?;
        connection.stream.shutdown(Shutdown::Write)?;
        ensure!(connection.stream.read(&mut [0])? == 0);
        Ok(socket.send(b"x").and_then(|_| socket.recv(&mut [0])).map(drop)?)
    };
    // The stack finds the neighbours, and must lose nothing meanwhile.
    talk()?;
    wait_until("the stack sees no packet", SETTLE, || {
        let seen = matched(&cluster.nodes[0], "forward", "counter", talk)?;
        ensure!(seen == 0, "it has forwarded {seen}");
        Ok(())
    })
}
