//! Sends packets to other nodes: VXLAN or Geneve, with the sender's identity as VNI.

use crate::{
    family::{Family, V4},
    family_maps::FamilyMaps,
    fault::{Fault, fault},
    globals::{NATIVE_ROUTING, VXLAN_IFINDEX},
    ipcache,
    maps::TUNNELS,
    packet::{Fragment, Packet},
    skb::Skb,
};
use aya_ebpf::{
    bindings::{BPF_F_TUNINFO_IPV6, BPF_F_ZERO_CSUM_TX},
    helpers::generated::{bpf_redirect, bpf_skb_get_tunnel_key, bpf_skb_set_tunnel_key},
};
use core::mem::{MaybeUninit, offset_of};
use ebpf_abi::{Addr6, IpcacheEntry, SourceFile, is_local, is_numbered_tunnel, is_remote_node, is_world, reserved};

const FILE: SourceFile = SourceFile::Encap;

const TTL: u8 = 64;

/// The tunnel key when there is none: no VNI has more than 24 bits.
pub const NO_VNI: u32 = u32::MAX;

/// `struct bpf_tunnel_key`. It has whole words, because the compiler clears anything else in a loop.
#[repr(C)]
struct Key {
    vni: u32,
    remote: Addr6,
    tos_and_ttl: u32,
    label: u32,
    local: Addr6,
}

/// Calls a helper with the size of a key. Linux copies a key without the local address, and before 5.19 knows no other.
#[inline(always)]
fn with_key_size(mut call: impl FnMut(u32) -> i64) -> bool {
    const EINVAL: i32 = 22;
    match call(size_of::<Key>() as u32) as i32 {
        result if result == -EINVAL => call(offset_of!(Key, local) as u32) == 0,
        result => result == 0,
    }
}

/// The tunnel endpoint behind which an address is; 0 if the host's routes lead to it.
#[inline(always)]
pub fn node_of(entry: &IpcacheEntry) -> u32 {
    if NATIVE_ROUTING.load() == 0 { entry.behind() } else { 0 }
}

/// Sends the packet to the node at `tunnel`.
#[inline(always)]
pub fn send(skb: Skb, tunnel: u32, identity: u32) -> Result<i32, Fault> {
    if set_tunnel(skb, tunnel, identity) { Ok(redirect()) } else { Err(fault!(NO_TUNNEL)) }
}

/// Sends a packet that has its tunnel key.
#[inline(always)]
pub fn redirect() -> i32 {
    // SAFETY: plain numbers.
    unsafe { bpf_redirect(VXLAN_IFINDEX.load(), 0) as i32 }
}

/// The identity that the sending node wrote.
#[inline(always)]
pub fn received<F: FamilyMaps>(skb: Skb, packet: &Packet<F>) -> Result<u32, Fault> {
    // Fragments that had to wait have lost their tunnel key.
    identity(if packet.fragment == Fragment::Whole { vni(skb) } else { packet.fragment_vni }, packet)
}

#[inline(always)]
pub fn identity<F: FamilyMaps>(vni: u32, packet: &Packet<F>) -> Result<u32, Fault> {
    match vni {
        NO_VNI => Err(fault!(NO_TUNNEL_KEY)),
        // A host has the identity `host` only for its own pods; 0 is not an identity.
        reserved::HOST | reserved::UNKNOWN => Err(fault!(INVALID_IDENTITY)),
        vni @ (reserved::WORLD | reserved::REMOTE_NODE) => Ok(refine::<F>(vni, &packet.saddr())),
        identity => Ok(identity),
    }
}

/// The tunnel has one number for all nodes and one for the world. Which node or which CIDR it is, only our ipcache knows.
#[inline(never)]
fn refine<F: FamilyMaps>(vni: u32, source: &F::Addr) -> u32 {
    let known = ipcache::resolve::<F>(source).identity;
    match vni {
        reserved::WORLD if is_world(known) => known,
        reserved::WORLD => F::world(),
        _ if is_remote_node(known) => known,
        _ => vni,
    }
}

/// Gives the packet its tunnel key. Not inlined, because the callers need their stack.
#[inline(never)]
pub fn set_tunnel(skb: Skb, tunnel: u32, identity: u32) -> bool {
    if !is_numbered_tunnel(tunnel) {
        return set_node(skb, &V4::widen(tunnel), identity);
    }
    // SAFETY: the value is read at once.
    unsafe { TUNNELS.get(tunnel) }.is_some_and(|node| set_node(skb, node, identity))
}

/// Gives the packet the tunnel key for a node's address of either family.
#[inline(always)]
pub fn set_node(skb: Skb, node: &Addr6, identity: u32) -> bool {
    let (remote, flags) = match node[0] {
        // The helper expects this address in host order, unlike all others.
        0 => ([u32::from_be(node[3]), 0, 0, 0], BPF_F_ZERO_CSUM_TX),
        _ => (*node, BPF_F_TUNINFO_IPV6),
    };
    let mut key = Key {
        vni: to_wire(identity),
        remote,
        tos_and_ttl: u32::from_ne_bytes([0, TTL, 0, 0]),
        label: 0,
        local: [0; 4],
    };
    // SAFETY: the size is the key's.
    with_key_size(|size| unsafe { bpf_skb_set_tunnel_key(skb.0, (&raw mut key).cast(), size, flags.into()) })
}

/// The VNI, or `NO_VNI`.
#[inline(never)]
pub fn vni(skb: Skb) -> u32 {
    let mut key = MaybeUninit::<Key>::uninit();
    // SAFETY: the size is the key's, and the helper fills it.
    unsafe {
        let mut get = |flags: u32| {
            with_key_size(|size| bpf_skb_get_tunnel_key(skb.0, key.as_mut_ptr().cast(), size, flags.into()))
        };
        if get(0) || get(BPF_F_TUNINFO_IPV6) { (*key.as_ptr()).vni } else { NO_VNI }
    }
}

/// The address of the node that has sent a packet.
#[inline(always)]
pub fn sender(skb: Skb) -> Option<Addr6> {
    let mut key = Key { vni: 0, remote: [0; 4], tos_and_ttl: 0, label: 0, local: [0; 4] };
    // SAFETY: the size is the key's.
    let mut get = |flags: u32| unsafe {
        with_key_size(|size| bpf_skb_get_tunnel_key(skb.0, (&raw mut key).cast(), size, flags.into()))
    };
    if get(0) { Some(V4::widen(key.remote[0].to_be())) } else { get(BPF_F_TUNINFO_IPV6).then_some(key.remote) }
}

/// The identity as other nodes know it: a single world, and remote-node for a host.
#[inline(always)]
pub fn to_wire(identity: u32) -> u32 {
    match identity {
        reserved::WORLD_IPV4 | reserved::WORLD_IPV6 => reserved::WORLD,
        node if is_remote_node(node) => reserved::REMOTE_NODE,
        // The identity of a CIDR, which is local to this node.
        local if is_local(local) => reserved::WORLD,
        reserved::HOST => reserved::REMOTE_NODE,
        other => other,
    }
}
