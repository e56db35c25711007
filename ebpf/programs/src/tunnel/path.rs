//! What a CPU remembers for a tick about a node behind a device: that it is a node, and our own address towards it.

use crate::{
    clock,
    family::V4,
    generations::Counters,
    ipcache,
    maps::{CONFIG, TUNNEL_PATHS, UPLINKS},
    next_hop::{Found, LOOPBACK_DEVICE, NextHop},
    select,
    skb::Skb,
    source_address,
    subprogram::expose,
};
use ebpf_abi::{Addr4, ConfigCell, Generation, is_remote_node, mix};

const BITS: u32 = 10;

#[repr(C)]
pub struct Paths([Path; 1 << BITS]);

#[repr(C)]
pub struct Path {
    node: Addr4,
    ifindex: u32,
    /// The tick plus the counters of what it was derived from.
    version: u32,
    /// 0 if packets must take the tunnel's device.
    pub source: Addr4,
    next_id: u16,
    has_used_neighbour: bool,
    /// Whether the node's packets may skip the stack.
    accepts: bool,
}

/// The path through a device that the routes have just named.
#[inline(always)]
pub fn to(node: Addr4, ifindex: u32) -> Option<&'static mut Path> {
    let (path, version) = (place(node, ifindex)?, version(node)?);
    if (path.node, path.ifindex, path.version) != (node, ifindex, version) {
        expose(path);
        learn_path(node, ifindex, version);
        expose(path);
    }
    (path.source != 0).then_some(path)
}

/// Whether we would answer a node through the packet's device, and from this address. The host's firewall decides on all other senders.
#[inline(always)]
pub fn leads_back(skb: Skb, node: Addr4, own: Addr4) -> bool {
    let mut hop = NextHop::between::<V4>(&0, &node, LOOPBACK_DEVICE);
    hop.len = 1;
    hop.look_up(skb.0.cast()) != Found::Nothing
        && hop.ifindex == skb.ifindex()
        && to(node, hop.ifindex).is_some_and(|path| path.accepts && path.source == own)
}

impl Path {
    /// The first IP identification for so many segments. Routers may fragment these packets.
    #[inline(always)]
    pub fn take_ids(&mut self, segments: u32) -> u16 {
        let next = self.next_id.wrapping_add(segments as u16).wrapping_add(1);
        core::mem::replace(&mut self.next_id, next)
    }

    /// False once in each tick. The kernel checks that a neighbour is still there only if it sends packets to it.
    #[inline(always)]
    pub fn has_used_neighbour(&mut self) -> bool {
        core::mem::replace(&mut self.has_used_neighbour, true)
    }
}

#[inline(always)]
fn place(node: Addr4, ifindex: u32) -> Option<&'static mut Path> {
    // SAFETY: this CPU's, and programs of one CPU do not interrupt each other.
    let paths = unsafe { &mut *TUNNEL_PATHS.get_ptr_mut(0)? };
    Some(&mut paths.0[(mix(ifindex, node) >> (32 - BITS)) as usize])
}

#[inline(always)]
fn version(node: Addr4) -> Option<u32> {
    Some(clock::now().wrapping_add(Counters::get()?.sum(&[Generation::EVERYTHING, Generation::of_address(node)])))
}

#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn learn_path(node: Addr4, ifindex: u32, version: u32) -> u32 {
    let Some(path) = place(node, ifindex) else { return 0 };
    let next_id = select::random() as u16;
    *path = Path { node, ifindex, version, source: 0, next_id, has_used_neighbour: false, accepts: false };
    if CONFIG.get(ConfigCell::TunnelDeviceUntil as u32).is_some_and(|until| *until as u32 > clock::now()) {
        return 0;
    }
    // A bridge may have shown the packet to netfilter already.
    // SAFETY: the value is read at once.
    path.accepts = source_address::find::<V4>(ifindex, node, &mut path.source)
        && unsafe { UPLINKS.get(ifindex) }.is_some_and(|uplink| uplink.is_bridge == 0)
        && is_remote_node(ipcache::resolve::<V4>(&node).identity);
    1
}
