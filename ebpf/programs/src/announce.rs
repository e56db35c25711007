//! Answers ARP requests (RFC 826) and neighbour solicitations (RFC 4861) for the addresses that this node announces.
//!
//! It goes on while the agent restarts, and ends when another node may have taken the addresses over.

use crate::{
    checksum, clock,
    family::{ETH, Family, Header6, V4, V6},
    globals::ANNOUNCES,
    maps::{ANNOUNCED, CONFIG},
    skb::{ACT_NEXT, ACT_SHOT, Skb, l3},
};
use aya_ebpf::{bindings::__sk_buff, helpers::generated::bpf_redirect};
use ebpf_abi::{Addr6, AtDevice, ConfigCell};

pub const ETHERTYPE_ARP: u16 = 0x0806;
pub const SOLICITATION: u8 = 135;

/// For Ethernet and IPv4.
const ARP_REQUEST: [u16; 4] = [1u16.to_be(), 0x0800u16.to_be(), 0x0604u16.to_be(), 1u16.to_be()];
const ARP_REPLY: u16 = 2u16.to_be();
/// No router has lowered it.
const FROM_LINK: u8 = 255;
const SOLICITED: u8 = 0x40;
const OVERRIDE: u8 = 0x20;
const ALL_NODES: (Mac, Addr6) = ([0x3333, 0, 1u16.to_be()], [0xff02_0000u32.to_be(), 0, 0, 1u32.to_be()]);

type Mac = [u16; 3];

#[repr(C)]
#[derive(Clone, Copy)]
struct Arp {
    head: [u16; 4],
    sender: Host,
    target: Host,
}

#[repr(C)]
#[derive(Clone, Copy)]
struct Host(Mac, [u16; 2]);

#[repr(C)]
#[derive(Clone, Copy)]
struct Solicitation {
    kind: u8,
    code: u8,
    check: u16,
    reserved: u32,
    target: Addr6,
}

#[repr(C)]
struct Advertisement {
    kind: [u8; 2],
    check: u16,
    flags: [u8; 4],
    target: Addr6,
    /// Type and length of the option with the MAC address.
    option: [u8; 2],
    mac: Mac,
}

#[inline(always)]
pub fn is_on() -> bool {
    ANNOUNCES.load() != 0 && l3() != 0
}

/// Returns the hook's action.
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn answer_arp(skb: *mut __sk_buff) -> i32 {
    let skb = Skb(skb);
    let Some(Arp { head, sender, target }) = skb.load_far::<Arp>(ETH) else { return ACT_NEXT };
    let word = |[first, second]: [u16; 2]| u32::from(first) | u32::from(second) << 16;
    // Another node's announcement is no question.
    if !matches!(head, ARP_REQUEST) || word(sender.1) == word(target.1) {
        return ACT_NEXT;
    }
    let Some(mac) = mac_for::<V4>(skb, word(target.1)) else { return ACT_NEXT };
    let reply = Arp { head: [head[0], head[1], head[2], ARP_REPLY], sender: Host(mac, target.1), target: sender };
    send_back(skb, skb.store(ETH, &reply) && skb.store(0, &[sender.0, mac]))
}

/// For a solicitation without extension headers. Returns the hook's action.
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn answer_solicitation(skb: *mut __sk_buff) -> i32 {
    const L4: u32 = ETH + size_of::<Header6>() as u32;
    let skb = Skb(skb);
    let Some(mut header) = skb.load_far::<Header6>(ETH) else { return ACT_NEXT };
    let Some(asker) = skb.load_far::<Mac>(6) else { return ACT_NEXT };
    let Some(Solicitation { code: 0, target, .. }) = skb.load_far(L4) else { return ACT_NEXT };
    let len = u32::from(u16::from_be(header.payload_len));
    let is_whole = len >= size_of::<Solicitation>() as u32 && L4 + len <= skb.len();
    if !is_whole || header.next != V6::ICMP || header.hops != FROM_LINK {
        return ACT_NEXT;
    }
    let Some(mac) = mac_for::<V6>(skb, target) else { return ACT_NEXT };
    // Who has no address yet checks whether this one is free.
    let (to, flags) = if V6::equal(header.saddr, [0; 4]) {
        (ALL_NODES, OVERRIDE)
    } else {
        ((asker, header.saddr), SOLICITED | OVERRIDE)
    };
    let len = size_of::<Advertisement>() as u32;
    (header.payload_len, header.saddr, header.daddr) = ((len as u16).to_be(), target, to.1);
    let mut message = Advertisement { kind: [136, 0], check: 0, flags: [flags, 0, 0, 0], target, option: [2, 1], mac };
    let addresses = checksum::add(checksum::add((u32::from(V6::ICMP) + len).to_be(), &header.saddr), &header.daddr);
    message.check = checksum::fold(checksum::add(addresses, &message));
    let is_written = skb.resize(L4 + len) && skb.store_summed(ETH, &header) && skb.store_summed(L4, &message);
    send_back(skb, is_written && skb.store(0, &[to.0, mac]))
}

#[inline(always)]
fn mac_for<F: Family>(skb: Skb, addr: F::Addr) -> Option<Mac> {
    let until = *CONFIG.get(ConfigCell::AnnouncesUntil as u32)? as u32;
    if until <= clock::now() || skb.is_of_vlan() {
        return None;
    }
    // SAFETY: the value is copied at once.
    unsafe { ANNOUNCED.get(&AtDevice { ifindex: skb.ifindex(), v6: F::V6.into(), addr: F::widen(addr) }) }
        .map(|row| row.mac)
}

#[inline(always)]
fn send_back(skb: Skb, is_written: bool) -> i32 {
    // SAFETY: plain numbers.
    if is_written { unsafe { bpf_redirect(skb.ifindex(), 0) as i32 } } else { ACT_SHOT }
}
