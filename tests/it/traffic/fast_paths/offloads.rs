//! Segments and checksums of packets with our own tunnel headers, whichever hop has to finish them.
//!
//! Others have lost segments of the wrong size or type (Calico's issues 11160 and 11199, Cilium's 30732), and batches of datagrams
//! (Calico's 11661).

use std::io::{Read, Write};
use std::net::UdpSocket;

use anyhow::{Context, Result, ensure};
use nix::sys::socket::{setsockopt, sockopt::UdpGsoSegment};
use serde_json::json;
use testbed::demo::SETTLE;
use testbed::wait_until;

use super::is_older_than;
use super::tunnel::through_device;
use crate::traffic::cluster::Cluster;
use crate::traffic::peer::{ANSWER, PORT, Peer, pattern};

/// Settings of both cards. Each is added to those before it.
const OFFLOADS: [&str; 5] = ["tx on gro off", "gro on", "tso off", "tx off", "gro off"];
/// Counters of the kernel that must stand still.
const FAULTS: &str =
    "nstat -asz '*CsumErrors' '*FragCreates' '*FragFails' '*InHdrErrors' '*InTruncatedPkts' '*InTooBigErrors'";

pub(super) fn on_veth(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let [first, second] = &cluster.nodes;
    first.run(&format!("ip link add card type veth peer name card netns {}", second.netns))?;
    try_all(cluster, ipv6).and(first.run("ip link del card").map(drop))
}

/// The emulated machine has two cards with a cable between them.
pub(super) fn on_virtio(cluster: &Cluster, ipv6: bool) -> Result<()> {
    ensure!(
        std::env::var_os("CAUSEWAY_TEST_EMULATED").is_some(),
        "it takes the machine's cards, so it runs only in a guest"
    );
    for (number, node) in cluster.nodes.iter().enumerate() {
        node.run(&format!(
            "/modprobe virtio_net; nsenter -t 1 -n ip link set eth{number} netns {} name card",
            node.netns
        ))?;
    }
    let tried = try_all(cluster, ipv6);
    for (number, node) in cluster.nodes.iter().enumerate() {
        node.run(&format!(
            "ethtool -K card tx on tso on; ip link set card down; ip link set card netns 1 name eth{number}"
        ))?;
    }
    tried
}

fn try_all(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, far, nodes: nodes @ [first, second], .. } = cluster;
    for (node, other) in [(first, second), (second, first)] {
        node.run(&format!("ip link set card up; ip route add {} dev card src {}", other.ip(false), node.ip(false)))?;
    }
    let service = cluster.service(ipv6, "app=far", &json!({}))?;
    let faults = || [client, far, first, second].map(|host| host.run(FAULTS).ok());
    wait_until("the cards are served", SETTLE * 2, || stream(cluster, service.cluster_ip))?;
    for settings in OFFLOADS {
        nodes.iter().try_for_each(|node| node.run(&format!("ethtool -K card {settings}")).map(drop))?;
        let before = faults();
        // A busy machine sends segments again that were only late. A wrong offload loses some of every stream.
        let mut streams = (0..5).map(|_| stream(cluster, service.cluster_ip));
        let clean = streams.find(|resent| !matches!(resent, Ok(1..))).context("every stream loses segments");
        clean.flatten().and_then(|_| batch(client, far, ipv6)).context(settings)?;
        ensure!(faults() == before && before[0].is_some(), "{settings}: {before:?} became {:?}", faults());
    }
    Ok(())
}

/// Writes of sizes around that of a segment, and long ones. None takes a device. Returns how many segments may have been lost.
fn stream(cluster: &Cluster, to: std::net::SocketAddr) -> Result<u32> {
    let directions = if to.is_ipv6() && is_older_than([6, 3]) { &["tx"][..] } else { &["tx", "rx"] };
    let by_device = || directions.iter().map(|it| through_device(&cluster.nodes[0], it)).sum::<Result<u64>>();
    let (before, connection) = (by_device()?, cluster.client.connect(to)?);
    connection.stream.set_nodelay(true)?;
    for size in (1370..1460).step_by(5).chain([60_000; 3]) {
        let (sent, mut back) = (pattern(size), vec![0; size]);
        (&connection.stream).write_all(&sent).and_then(|()| (&connection.stream).read_exact(&mut back))?;
        ensure!(back == sent, "{size} bytes come back changed");
    }
    let state = cluster.client.run(&format!("ss -Htni sport = {}", connection.stream.local_addr()?.port()))?;
    let count = |name| state.split_whitespace().find_map(|it| it.strip_prefix(name)?.parse().ok()).unwrap_or(0u32);
    let bytes = by_device()? - before;
    ensure!(bytes < 10_000, "{bytes} bytes have taken the tunnel's device");
    Ok(count("retrans:0/").saturating_sub(count("dsack_dups:")))
}

/// One call sends ten datagrams, as QUIC does.
fn batch(from: &Peer, to: &Peer, ipv6: bool) -> Result<()> {
    let (server, sent) = (to.enter(|| UdpSocket::bind(to.at(ipv6, PORT + 1)))?, pattern(14_000));
    server.set_read_timeout(Some(ANSWER))?;
    let client = from.udp(server.local_addr()?)?;
    setsockopt(&client, UdpGsoSegment, &1400)?;
    for _ in 0..4 {
        client.send(&sent)?;
        for datagram in sent.chunks(1400) {
            let mut got = [0; 1500];
            let length = server.recv(&mut got).context("a datagram of a batch is lost")?;
            ensure!(got[..length] == *datagram, "a datagram of a batch is changed");
        }
    }
    Ok(())
}
