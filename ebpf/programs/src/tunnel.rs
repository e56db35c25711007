//! The tunnel without its device: writes and removes the outer headers of plain packets, over IPv4.
//!
//! Whatever is declined here is unchanged, and takes the device. That fragments, reports errors and knows every header.

mod header;
mod path;

pub use self::{
    header::{Outer, TUNNEL_HEADERS},
    path::Paths,
};
use crate::{
    encap, exit,
    family::{ETH, Family, V4},
    globals::{BANDWIDTH, ENCAPSULATES, TUNNEL_PORT, TUNNEL_SOURCE_PORTS},
    next_hop::{Found, LOOPBACK_DEVICE, NextHop},
    packet::{TCP, UDP},
    segment::{self, Headers},
    skb::{ACT_REDIRECT, Skb, l3},
    subprogram::global,
};
use aya_ebpf::{
    bindings::{
        BPF_ADJ_ROOM_ENCAP_L2_SHIFT, BPF_CSUM_LEVEL_DEC, BPF_F_ADJ_ROOM_DECAP_L3_IPV6, BPF_F_ADJ_ROOM_ENCAP_L2_ETH,
        BPF_F_ADJ_ROOM_ENCAP_L3_IPV4, BPF_F_ADJ_ROOM_ENCAP_L4_UDP, BPF_F_ADJ_ROOM_FIXED_GSO,
        BPF_F_ADJ_ROOM_NO_CSUM_RESET,
    },
    helpers::generated::{bpf_csum_level, bpf_get_hash_recalc, bpf_redirect},
};
use ebpf_abi::is_numbered_tunnel;

/// It also clears the tunnel's offload flags. Linux 6.12 lacks it.
const BPF_F_ADJ_ROOM_DECAP_L4_UDP: u32 = 1 << 10;
/// In place of an action.
const DECLINED: i32 = 104;
/// Codepoints of ECN.
const ECT_0: u8 = 2;
const CONGESTED: u8 = 3;

/// Whether a packet at one of the node's devices is a whole one of the tunnel.
#[inline(always)]
pub fn is_outer<F: Family>(skb: Skb) -> bool {
    Headers::<F>::at(skb, l3()).is_some_and(|(it, proto)| proto == UDP && it.ports[1] == TUNNEL_PORT.load().to_be())
}

/// Sends a pod's packet to a node. The bandwidth manager has its program at the device.
#[inline(always)]
pub fn send<F: Family>(skb: Skb, node: u32, identity: u32) -> Option<i32> {
    if ENCAPSULATES.load() == 0 || BANDWIDTH.load() != 0 {
        return None;
    }
    Some(global!(encapsulate4, encapsulate6, send_or_decline(skb, node, identity))).filter(|action| *action != DECLINED)
}

#[inline(always)]
fn send_or_decline<F: Family>(skb: Skb, node: u32, identity: u32) -> i32 {
    // Linux before 6.8 verifies a function even if nothing calls it.
    if ENCAPSULATES.load() == 0 { DECLINED } else { encapsulate::<F>(skb, node, identity).unwrap_or(DECLINED) }
}

#[inline(always)]
fn encapsulate<F: Family>(skb: Skb, node: u32, identity: u32) -> Option<i32> {
    let ecn = F::ecn(&Headers::<F>::at(skb, ETH)?.0.ip);
    let (len, wire_len) = (skb.len(), skb.forget(segment::wire_len::<F>(skb)));
    if is_numbered_tunnel(node) || wire_len == 0 || len - ETH + TUNNEL_HEADERS > u16::MAX.into() {
        return None;
    }
    let port = source_port(skb);
    let mut hop = NextHop::between::<V4>(&0, &node, LOOPBACK_DEVICE);
    (hop.proto, hop.ports, hop.len) = (UDP, [port, TUNNEL_PORT.load().to_be()], (wire_len + TUNNEL_HEADERS) as u16);
    let found = hop.look_up(skb.0.cast());
    if found == Found::Nothing {
        return None;
    }
    let path = path::to(node, hop.ifindex)?;
    let id = path.take_ids(skb.gso_segs());
    // The pod has chosen its segments for the tunnel's MTU, so their size must stay.
    let flags = u64::from(BPF_F_ADJ_ROOM_FIXED_GSO | BPF_F_ADJ_ROOM_ENCAP_L3_IPV4 | BPF_F_ADJ_ROOM_ENCAP_L4_UDP)
        | u64::from(ETH) << BPF_ADJ_ROOM_ENCAP_L2_SHIFT;
    let grow = |flags| skb.adjust_before_ip_header(TUNNEL_HEADERS as i32, flags);
    // Linux before 5.13 lacks the flag without which most cards leave the segmentation to the kernel.
    if !grow(flags | u64::from(BPF_F_ADJ_ROOM_ENCAP_L2_ETH)) && !grow(flags) {
        return None;
    }
    let (Some(ethernet), Some(outer), Some(inner)) =
        (skb.at::<[u16; 7]>(0), skb.at::<Outer>(ETH), skb.at::<[u16; 7]>(TUNNEL_HEADERS))
    else {
        return Some(exit::fail::<F>(skb, identity));
    };
    *inner = *ethernet;
    ethernet[6] = V4::ETHERTYPE.to_be();
    (outer.ip.tos, outer.ip.id) = (if ecn == CONGESTED { ECT_0 } else { ecn }, id.to_be());
    outer.write([path.source, node], port, len, encap::to_wire(identity));
    if found == Found::Neighbour && path.has_used_neighbour() {
        ethernet[..6].copy_from_slice(&hop.macs());
        // SAFETY: plain numbers.
        return Some(unsafe { bpf_redirect(hop.ifindex, 0) } as i32);
    }
    Some(if hop.redirect(skb) { ACT_REDIRECT } else { exit::fail::<F>(skb, identity) })
}

/// The port that the device would choose, so that all packets of a flow take one path through the network.
#[inline(always)]
fn source_port(skb: Skb) -> u16 {
    // SAFETY: the helper takes the context.
    let (hash, [first, count]) = (unsafe { bpf_get_hash_recalc(skb.0) }, TUNNEL_SOURCE_PORTS.load());
    ((((u64::from(hash ^ hash << 16) * u64::from(count)) >> 32) as u32 + first) as u16).to_be()
}

/// For a packet that [`is_outer`]: its VNI, if the stack and the device would accept it as it is, and another node has sent it.
#[inline(always)]
pub fn accept<F: Family>(skb: Skb) -> Option<u32> {
    let (outer, (inner, _)) = (skb.at::<Outer>(ETH)?, Headers::<F>::at(skb, TUNNEL_HEADERS + ETH)?);
    // The device passes a router's mark of congestion on.
    let has_news = V4::ecn(&outer.ip) != 0 && V4::ecn(&outer.ip) != F::ecn(&inner.ip);
    if has_news || !outer.is_ours() || !outer.is_intact(skb.len() - ETH) {
        return None;
    }
    let (vni, node, own) = (outer.vni(), outer.ip.saddr, outer.ip.daddr);
    path::leads_back(skb, node, own).then_some(vni)
}

/// Removes the outer headers of an accepted packet. Linux before 6.3 refuses if they carry IPv6.
#[inline(always)]
pub fn decapsulate<F: Family>(skb: Skb) -> bool {
    let is_tcp = || Headers::<F>::at(skb, TUNNEL_HEADERS + ETH).is_some_and(|(_, proto)| proto == TCP);
    let family = if F::V6 { BPF_F_ADJ_ROOM_DECAP_L3_IPV6 } else { 0 };
    let flags = BPF_F_ADJ_ROOM_FIXED_GSO | BPF_F_ADJ_ROOM_NO_CSUM_RESET | family;
    let shrink = |flags: u32| skb.adjust_before_ip_header(-(TUNNEL_HEADERS as i32), flags.into());
    // With the tunnel's offload flags left on, a batch of datagrams could not be cut apart.
    if !shrink(flags | BPF_F_ADJ_ROOM_DECAP_L4_UDP) && !((skb.gso_size() == 0 || is_tcp()) && shrink(flags)) {
        return false;
    }
    // SAFETY: plain numbers. If the card has verified only one checksum, that was the outer one.
    unsafe { bpf_csum_level(skb.0, BPF_CSUM_LEVEL_DEC.into()) };
    skb.store_near(ETH - 2, &F::ETHERTYPE.to_be());
    true
}
