//! The same packets through the same programs, attached by tcx links and as clsact filters.
//!
//! Two pods on two nodes exchange datagrams over the overlay. One thread owns both sockets, so that every datagram is
//! delivered in the sender's own system call and no scheduler comes between.

use crate::{
    cluster::{ClusterNode, introduce, node},
    fixture::{Cleanup, V4, ip_of, may_run},
};
use model::{Direction, PortProto, Protocol};
use netlink::Namespace;
use serde_json::json;
use std::{
    net::{SocketAddr, UdpSocket},
    time::{Duration, Instant},
};

/// Datagrams there and back in one round.
const EXCHANGES: u32 = 20_000;
/// Rounds of each kind, taken in turns; the quickest counts.
const ROUNDS: usize = 9;

/// Prints what a datagram takes with each attachment, and the ratio.
pub(crate) fn compare() {
    if !may_run("attachments") {
        return;
    }
    let name = format!("dpc-{}-underlay", std::process::id());
    let _cleanup = Cleanup { name: name.clone(), root: std::env::temp_dir().join(format!("{name}-bpf")) };
    let underlay = Namespace::create(&name).unwrap();
    let pairs = [talking_pair(1, &underlay, true), talking_pair(3, &underlay, false)];
    let mut best = [Duration::MAX; 2];
    for _ in 0..ROUNDS {
        for (best, (_, sockets)) in best.iter_mut().zip(&pairs) {
            *best = exchange(sockets).min(*best);
        }
    }
    let nanos = best.map(|time| time.as_secs_f64() * 1e9 / f64::from(EXCHANGES) / 2.0);
    let kinds = pairs.each_ref().map(|(nodes, _)| nodes[0].datapath.attachment().to_string());
    for (kind, nanos) in kinds.iter().zip(nanos) {
        println!("{}", json!({"bench": "attachment", "kind": kind, "ns_per_datagram": nanos}));
    }
    println!("{}", json!({"bench": "attachment", "clsact_to_tcx": nanos[1] / nanos[0]}));
}

fn exchange([a, b]: &[UdpSocket; 2]) -> Duration {
    let mut buffer = [0; 64];
    let started = Instant::now();
    for _ in 0..EXCHANGES {
        a.send(&[1; 64]).unwrap();
        b.recv(&mut buffer).unwrap();
        b.send(&buffer).unwrap();
        a.recv(&mut buffer).unwrap();
    }
    started.elapsed()
}

/// Two nodes whose pods may exchange anything, and a connected socket in each pod.
fn talking_pair(first: u8, underlay: &Namespace, enable_tcx: bool) -> ([ClusterNode; 2], [UdpSocket; 2]) {
    let mut nodes = [node(first, 1001, underlay, enable_tcx), node(first + 1, 2001, underlay, enable_tcx)];
    introduce(&mut nodes);
    for node in &mut nodes {
        let identity = node.endpoint.identity.unwrap().get();
        for direction in [Direction::Ingress, Direction::Egress] {
            node.intent.allow(identity, direction, 0, PortProto::new(0, Protocol::Any));
        }
        node.intent.policy_is_current();
        node.round();
    }
    let address = |node: &ClusterNode| SocketAddr::new(ip_of(&node.endpoint, V4), 9000);
    let sockets = nodes.each_ref().map(|node| node.pod.enter(|| UdpSocket::bind(address(node)).unwrap()).unwrap());
    for (socket, peer) in sockets.iter().zip(nodes.iter().rev()) {
        socket.connect(address(peer)).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(1))).unwrap();
    }
    (nodes, sockets)
}
