//! Packets a second from clients outside to backends behind another card: by XDP, by tc and the stack, and plainly forwarded.

use crate::{
    cards::Cards,
    fixture::{Node, Standing, V4, at},
    frontend,
    large_node::{PODS, full_size, ip},
    packet::{self, frame},
    rounds::Rounds,
};
use datapath::{
    Acceleration, Uplink,
    measure::{FRAMES, Generator},
    plan::service::Services,
};
use model::{L3n4Addr, Protocol};
use netlink::Netlink;
use std::{cell::RefCell, net::IpAddr};
use tables::{Frontend, FrontendKind, Outside};

const SIDES: [&str; 3] = ["XDP", "tc", "plain forwarding"];
const BACKENDS: u32 = 100;

pub(crate) fn compare() {
    let sides = SIDES.map(|side| {
        let mut standing = Standing::new(|config| {
            full_size(config);
            (config.replaces_kube_proxy, config.acceleration) = (true, Acceleration::Native);
        });
        let parts = standing.enter(|node| prepare(node, side));
        (RefCell::new(standing), parts)
    });
    for (flows, are_new) in [("1024 flows", false), ("each a new flow", true)] {
        let rounds = Rounds::take(11, &sides, |(standing, (generator, frames))| {
            Ok([standing.borrow_mut().enter(|_| generator.rate(frames, are_new))? / 1e6])
        });
        let rounds = rounds.unwrap();
        for (at, side) in SIDES.into_iter().enumerate() {
            let name = format!("datagrams on one core, {flows}, {side}");
            rounds.print(&name, "million/s", None, |round| round[at][0]);
            if at < 2 {
                rounds.print(&format!("{name}, against {}", SIDES[2]), "x", None, |round| round[at][0] / round[2][0]);
            }
        }
    }
}

fn prepare(node: &mut Node, side: &str) -> (Generator, Vec<Vec<u8>>) {
    let (mut cards, mut to): (_, IpAddr) = (Cards::add(node), [203, 0, 113, 1].into());
    cards.route("10.64.0.0/16", 1, None);
    let row = |backend| frontend(L3n4Addr::new(to, 80, Protocol::Udp), at(ip(V4, PODS, backend), 8000));
    let backends = (0..BACKENDS).flat_map(|backend| row(backend).backends).collect();
    let outside = Some(Outside { backends, ..Outside::default() });
    node.apply(Services::default().upsert(&Frontend { kind: FrontendKind::LoadBalancer, outside, ..row(0) }).unwrap());
    match side {
        "XDP" => cards.uplinks.accelerate(&cards.devices.map(|card| Uplink { needs_xdp: true, ..card })).unwrap(),
        "tc" => {}
        _ => {
            cards.uplinks.set_devices(&[]).unwrap();
            to = ip(V4, PODS, 1);
        }
    }
    let datagram = |client| {
        let l4 = [[40_000, 80, 72, 0].map(u16::to_be_bytes).as_flattened(), &[7; 64]].concat();
        let mut packet = packet::ip(ip(V4, 128, client), to, 17, &l4);
        packet[26..28].fill(0);
        frame(&packet)
    };
    let [from, to] = ["wire0", "wire1"].map(|wire| Netlink::open().unwrap().link(wire).unwrap().index);
    (Generator::new(from, to).unwrap(), (0..FRAMES).map(datagram).collect())
}
