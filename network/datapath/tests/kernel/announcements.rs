//! Answers to ARP requests and neighbour solicitations, for seeded questions that are whole, damaged or cut.

use crate::{
    fixture::{FAMILIES, REDIRECT, emulated, on_node_with, world_ip},
    nat::with_everything,
    packet::{NODE_MAC, POD_MAC, frame, ip},
};
use datapath::{
    Program,
    announcer::{Announcer, Device, Term},
};
use netlink::{Netlink, PeerSpec, VethSpec};
use rand::{RngExt, SeedableRng, rngs::SmallRng, seq::IndexedRandom};
use std::{net::IpAddr, time::Duration};

const ARP: [u8; 8] = [8, 6, 0, 1, 8, 0, 6, 4];
const ANNOUNCED: [&str; 2] = ["203.0.113.7", "2001:db8::7"];

fn octets(ip: IpAddr) -> Vec<u8> {
    match ip {
        IpAddr::V4(ip) => ip.octets().into(),
        IpAddr::V6(ip) => ip.octets().into(),
    }
}

/// A message of neighbour discovery, which no router has forwarded.
fn from_link(source: IpAddr, destination: IpAddr, message: &[&[u8]]) -> Vec<u8> {
    let mut packet = ip(source, destination, 58, &message.concat());
    packet[7] = 255;
    packet
}

fn question(asker: IpAddr, target: IpAddr) -> Vec<u8> {
    if target.is_ipv6() {
        return frame(&from_link(asker, target, &[&[135, 0, 0, 0, 0, 0, 0, 0], &octets(target)]));
    }
    [&[0xff; 6][..], &POD_MAC, &ARP, &[0, 1], &POD_MAC, &octets(asker), &[0; 6], &octets(target)].concat()
}

/// What RFC 826 and RFC 4861 want in return for a frame.
fn answer(frame: &[u8], ours: IpAddr) -> Option<Vec<u8>> {
    let target = octets(ours);
    if ours.is_ipv4() {
        let (asker, asked) = (frame.get(22..32)?, frame.get(38..42)?);
        // Another node's announcement is no question.
        let is_question = frame[12..20] == ARP && frame[20..22] == [0, 1] && asked == target && asker[6..] != target;
        return is_question.then(|| [&asker[..6], &NODE_MAC, &ARP, &[0, 2], &NODE_MAC, &target, asker].concat());
    }
    let (asked, length) = (frame.get(62..78)?, u16::from_be_bytes([frame[18], frame[19]]));
    let is_whole = frame[14] >> 4 == 6 && (24..=frame.len() - 54).contains(&length.into());
    if !is_whole || frame[20..22] != [58, 255] || frame[54..56] != [135, 0] || asked != target {
        return None;
    }
    let asker = IpAddr::from(*frame[22..].first_chunk::<16>()?);
    // Who has no address yet checks whether this one is free, and all nodes hear the answer.
    let (mac, to, flags) = if asker.is_unspecified() {
        (&[0x33, 0x33, 0, 0, 0, 1][..], "ff02::1".parse().ok()?, 0x20)
    } else {
        (&frame[6..12], asker, 0x60)
    };
    let packet = from_link(ours, to, &[&[136, 0, 0, 0, flags, 0, 0, 0], &target, &[2, 1], &NODE_MAC]);
    // The traffic class and the flow label are those of the question.
    Some([mac, &NODE_MAC, &frame[12..18], &packet[4..]].concat())
}

#[test]
fn only_whole_questions_for_announced_addresses_are_answered() {
    on_node_with("announcements", with_everything, |node| {
        let (mut netlink, root) = (Netlink::open().unwrap(), node.datapath.config().bpf_root.clone());
        let end = |name| PeerSpec { name, mac: Some(netlink::Mac(NODE_MAC)), ..PeerSpec::default() };
        netlink.create_veth(&VethSpec { host: end("lan0"), peer: end("switch0") }).unwrap();
        let [index, _] = ["lan0", "switch0"].map(|name| {
            let index = netlink.link(name).unwrap().index;
            netlink.set_up(index).unwrap();
            index
        });
        let running = |_| {
            std::thread::sleep(Duration::from_millis(20));
            Device::all().unwrap().remove("lan0")
        };
        let device = (0..500).find_map(running).expect("the device gets a carrier");
        let addresses: [IpAddr; 2] = ANNOUNCED.map(|ip| ip.parse().unwrap());
        Announcer::open(&root).unwrap().set(&addresses.map(|ip| (device, ip)).into()).unwrap();
        Term::new(&root).extend(Duration::from_secs(3600)).unwrap();

        let (mut rng, count) = (SmallRng::seed_from_u64(826), if emulated() { 500 } else { 10_000 });
        for family in FAMILIES {
            let (ours, other, mut answered) = (addresses[family], world_ip(family), 0);
            let askers = [other, other, ours, ["0.0.0.0", "::"][family].parse().unwrap()];
            for _ in 0..count {
                let mut frame = question(*askers.choose(&mut rng).unwrap(), if rng.random() { ours } else { other });
                // Short frames are padded on the wire.
                frame.resize(frame.len() + rng.random_range(0..20), 0);
                for _ in 0..rng.random_range(0..3) {
                    let at = rng.random_range(14..frame.len());
                    frame[at] = *[0, 1, 2, 58, 135, 136, 255, rng.random()].choose(&mut rng).unwrap();
                }
                if rng.random_ratio(1, 8) {
                    // The kernel runs no test on less than an IP header.
                    frame.truncate(rng.random_range([15, 54][family]..frame.len()));
                }
                let (run, expected) = (node.run(Program::NetdevIn, &frame, index, 0), answer(&frame, ours));
                assert_eq!(run.action == REDIRECT, expected.is_some(), "{frame:x?}");
                assert!(expected.as_ref().is_none_or(|it| run.packet.starts_with(it)), "{frame:x?}: {:x?}", run.packet);
                answered += usize::from(expected.is_some());
            }
            assert!(answered > count / 10, "control: only {answered} were answered");
        }
    });
}
