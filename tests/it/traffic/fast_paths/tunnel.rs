//! `--enable-bpf-encapsulation` and `--tunnel-notrack`.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use datapath::tunnel::TunnelDetour;
use serde_json::Value;
use socket2::SockRef;
use testbed::demo::SETTLE;
use testbed::{capture::Capture, wait_until};

use super::matched;
use crate::traffic::cluster::Cluster;
use crate::traffic::peer::{ANSWER, PORT, Peer, pattern};

/// The bytes that a node's tunnel device has sent (`tx`) or received (`rx`).
pub(super) fn through_device(node: &Peer, direction: &str) -> Result<u64> {
    let links: Vec<Value> = serde_json::from_str(&node.run("ip -s -j link")?)?;
    let device = links.iter().find(|link| link["ifname"] == "causeway_vxlan" || link["ifname"] == "causeway_geneve");
    device.and_then(|device| device["stats64"][direction]["bytes"].as_u64()).context("the node has a tunnel")
}

/// The same datagram, with every codepoint of ECN. Only the IPv4 headers' identifications and checksums may differ.
pub(super) fn has_the_bytes_of_the_device(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let (socket, payload) = (cluster.client.udp(cluster.far.at(ipv6, PORT))?, pattern(1300));
    let capture = |is_by_device: bool| {
        let before = through_device(&cluster.nodes[0], "tx")?;
        let frame = |class| {
            let (capture, options) = (Capture::start(&cluster.mesh.plan.underlay)?, SockRef::from(&socket));
            if ipv6 { options.set_tclass_v6(class) } else { options.set_tos_v4(class) }?;
            socket.send(&payload).and_then(|_| socket.recv(&mut [0]))?;
            let mut frame = capture.find_map(ANSWER, |frame| frame.strip_suffix(&*payload).map(<[u8]>::to_vec))?;
            [18, 24, 68, 74].into_iter().take(if ipv6 { 2 } else { 4 }).for_each(|at| frame[at..at + 2].fill(0));
            Ok(frame)
        };
        let frames = (0x20..0x24).map(frame).collect::<Result<Vec<_>>>()?;
        let bytes = through_device(&cluster.nodes[0], "tx")? - before;
        ensure!(if is_by_device { bytes > 4 * 1300 } else { bytes < 1300 }, "the device has sent {bytes} bytes");
        Ok(frames)
    };
    let ours = wait_until("the programs write the headers", SETTLE * 2, || capture(false))?;
    let mut detour = TunnelDetour::open(&cluster.mesh.node("east-1")?.bpf_root)?;
    let theirs = wait_until("the device writes them", SETTLE, || {
        detour.extend(Duration::ZERO)?;
        capture(true)
    })?;
    ensure!(ours == theirs, "the programs send {ours:02x?}, and the device {theirs:02x?}");
    Ok(())
}

/// The kernel has a wrong MAC address for the other node, and only packets of pods go there.
pub(super) fn follows_a_neighbour(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, far, nodes: [node, other], .. } = cluster;
    let connection = client.connect(far.at(ipv6, PORT))?;
    let quick =
        ["delay_first_probe_time=0", "retrans_time_ms=50"].map(|it| format!("net.ipv4.neigh.eth0.{it}")).join(" ");
    node.run(&format!(
        "sysctl -qw {quick}; ip neigh replace {} dev eth0 lladdr 2:0:0:0:0:9 nud stale",
        other.ip(false)
    ))?;
    connection.echo()
}

/// Calico's issue 8934. Fragments take the device.
pub(super) fn is_not_tracked(cluster: &Cluster, ipv6: bool) -> Result<()> {
    for hook in ["input", "output"] {
        let count = |state| {
            let talk = || cluster.client.exchange(cluster.far.at(ipv6, PORT)).map(drop);
            matched(&cluster.nodes[0], hook, &format!("udp dport 8472 ct state {state} counter"), talk)
        };
        let (untracked, tracked) = (count("untracked")?, count("new,established")?);
        ensure!(untracked > 0 && tracked == 0, "{hook}: {untracked} packets are untracked, and {tracked} are tracked");
    }
    Ok(())
}
