//! Datagrams that are larger than the MTU.

use std::net::UdpSocket;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context, Result, ensure};
use serde_json::json;
use testbed::demo::SETTLE;
use testbed::wait_until;

use super::cluster::Cluster;
use super::packets;
use super::peer::{PORT, Peer, pattern};
use crate::traffic::drops::Reason;

const SIZE: usize = 3500;
const PIECE: usize = 1000;
const WORLD: u32 = 2;

pub(super) fn large_datagrams(cluster: &Cluster, ipv6: bool) -> Result<()> {
    for pod in [&cluster.near, &cluster.far] {
        cluster.client.exchange(pod.at(ipv6, PORT))?;
        cluster.nodes[0].exchange(pod.at(ipv6, PORT))?;
    }
    for label in ["app=near", "app=far", "app=client"] {
        cluster.client.exchange(cluster.service(ipv6, label, &json!({}))?.cluster_ip)?;
    }
    cluster.shows("bpf frag list", &format!("UDP {} -> {}", cluster.client.ip(ipv6), cluster.far.ip(ipv6)))
}

/// From a pod through a Service, from a node's stack, and out of the tunnel.
pub(super) fn in_any_order(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let (service, far) = (cluster.service(ipv6, "app=far", &json!({}))?.cluster_ip, cluster.far.at(ipv6, PORT));
    let tunnel = cluster.nodes[0].udp(cluster.nodes[1].at(false, 8472))?;
    let mut ids = 1..;
    for (sender, to, is_tunnelled) in
        [(&cluster.client, service, false), (&cluster.nodes[1], far, false), (&cluster.client, far, true)]
    {
        let raw = packets::raw_socket(sender, to)?;
        for (order, id) in [[3, 2, 1, 0], [1, 0, 3, 2]].into_iter().zip(&mut ids) {
            let socket = sender.udp(to)?;
            let fragments = cut(&socket, id)?;
            for fragment in order.map(|at| &fragments[at][..]) {
                match is_tunnelled {
                    true => tunnel.send(&packets::vxlan(WORLD, fragment))?,
                    false => packets::send(&raw, fragment, to)?,
                };
            }
            let mut back = vec![0; SIZE];
            socket.recv(&mut back).with_context(|| format!("datagram {id} to {to} in the order {order:?}"))?;
            ensure!(back == pattern(SIZE), "it comes back changed");
        }
    }
    Ok(())
}

/// Under tcx, fragments that had to wait also went on at once: twice if they were allowed, and once if they were not.
pub(super) fn early_ones_arrive_once_or_never(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, nodes: [node, _], .. } = cluster;
    let to = node.at(ipv6, PORT);
    let raw = packets::raw_socket(client, to)?;
    let received = |id| {
        let (socket, before) = (client.udp(to)?, fragments_received(node, ipv6)?);
        // A veth pair has delivered a packet when the call returns.
        cut(&socket, id)?.iter().rev().try_for_each(|fragment| packets::send(&raw, fragment, to).map(drop))?;
        anyhow::Ok(fragments_received(node, ipv6)? - before)
    };
    let allowed = received(100)?;
    ensure!(allowed == 4, "the node got {allowed} fragments of 4");
    let manifests = cluster.mesh.manifests("east")?;
    let spec = json!({"endpointSelector": {"matchLabels": {"app": "client"}}, "egress": [{}]});
    manifests.policy("demo", "client", &spec)?;
    wait_until("the policy applies", SETTLE, || client.is_dropped(to, Reason::Policy))?;
    let denied = received(101)?;
    manifests.remove_policy("demo", "client")?;
    ensure!(denied == 0, "the node got {denied} fragments that policy forbids");
    wait_until("the policy is gone", SETTLE * 2, || client.connect(to)).map(drop)
}

/// Network cards hash a first fragment by its ports, so the others may reach another CPU at the same moment.
pub(super) fn on_two_cpus(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let to = cluster.near.at(ipv6, PORT);
    let raws = [packets::raw_socket(&cluster.client, to)?, packets::raw_socket(&cluster.client, to)?];
    let socket = cluster.client.udp(to)?;
    for id in 1000..1300 {
        let (fragments, ready) = (cut(&socket, id)?, AtomicUsize::new(0));
        let send = |raw, part: &[Vec<u8>]| {
            ready.fetch_add(1, Ordering::SeqCst);
            while ready.load(Ordering::SeqCst) < 2 {
                std::hint::spin_loop();
            }
            part.iter().try_for_each(|fragment| packets::send(raw, fragment, to).map(drop))
        };
        std::thread::scope(|scope| {
            let first = scope.spawn(|| send(&raws[0], &fragments[..1]));
            send(&raws[1], &fragments[1..]).and(first.join().expect("sending does not panic"))
        })?;
        socket.recv(&mut [0]).with_context(|| format!("datagram {id} is lost"))?;
    }
    Ok(())
}

/// How many fragments a kernel has been given to put together.
fn fragments_received(peer: &Peer, ipv6: bool) -> Result<u64> {
    let counter = if ipv6 { "Ip6ReasmReqds" } else { "IpReasmReqds" };
    let printed = peer.run(&format!("nstat --ignore --noupdate --zeros {counter}"))?;
    Ok(printed.split_whitespace().nth(2).context("nstat prints a number")?.parse()?)
}

/// The fragments of a datagram of this socket, with their IP headers.
fn cut(socket: &UdpSocket, id: u16) -> Result<Vec<Vec<u8>>> {
    let (from, to) = (socket.local_addr()?, socket.peer_addr()?);
    Ok(packets::ip(from, to, id, &packets::udp(from, to, &pattern(SIZE)), PIECE))
}
