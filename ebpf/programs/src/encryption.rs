//! Drops what would pass in the clear between nodes that encrypt.
//!
//! The host's stack does the encryption: routes lead into a WireGuard device, or XFRM policies apply. These checks make sure
//! that nothing leaks when a route is missing, and that nobody on the underlay can speak for a pod. They look at the packet
//! as it is on the wire, so they come before the translations on the way in and after them on the way out.

mod addresses;
mod checks;
mod headers;

use self::{
    addresses::peer_behind,
    checks::{check_arrival, check_clear_tunnel, check_departure, check_sender},
    headers::{Headers, has_wireguard_ports},
};
use crate::{
    event::{self, TraceContext},
    family::{ETH, Family, V4, V6},
    family_maps::FamilyMaps,
    fault::{Fault, fault},
    globals::{ENCRYPTS, IPSEC, NATIVE_ROUTING, WIREGUARD},
    maps::{CONFIG, ENCRYPTED_RANGES},
    nat,
    packet::Packet,
    ranges,
    skb::{ACT_NEXT, ACT_REDIRECT, Skb, l3},
};
use aya_ebpf::bindings::__sk_buff;
use ebpf_abi::{
    ConfigCell, CtScope, EncryptedList, EventFlags, IpcacheEntry, Mark, Protected, SourceFile, is_remote_node,
};

const FILE: SourceFile = SourceFile::Encryption;

/// The results of the global functions.
const DROP: u32 = 0;
const CONTINUE: u32 = 1;
/// The packet is one of the tunnel or of the encryption itself, with which the rest of the program has nothing to do.
const DONE: u32 = 2;
const REDIRECTED: u32 = 3;

/// Calls `$function::<F>(skb)` as a global function, which the verifier checks once.
macro_rules! global {
    ($v4:ident, $v6:ident, $function:ident($skb:ident)) => {{
        global!(@define $v4, V4, $function);
        global!(@define $v6, V6, $function);
        if F::V6 { $v6($skb.0) } else { $v4($skb.0) }
    }};
    (@define $name:ident, $family:ident, $function:ident) => {
        #[unsafe(no_mangle)]
        #[inline(never)]
        extern "C" fn $name(skb: *mut __sk_buff) -> u32 {
            // Linux before 6.8 verifies a function even if nothing calls it.
            if is_on() { Headers::<$family>::with(Skb(skb), $function) } else { CONTINUE }
        }
    };
}

#[inline(always)]
pub fn is_on() -> bool {
    ENCRYPTS.load() != 0
}

/// Whether pods' packets go into WireGuard without the tunnel.
#[inline(always)]
pub fn routes_into_wireguard() -> bool {
    NATIVE_ROUTING.load() != 0 && WIREGUARD.load() != 0
}

/// Whether this device is WireGuard's, and carries pods' packets without the tunnel.
#[inline(always)]
pub fn is_routed_at_wireguard(skb: Skb) -> bool {
    routes_into_wireguard() && is_at_wireguard(skb)
}

/// For a packet that arrives at one of the node's devices. `Some` is its action.
#[inline(always)]
pub fn arrive<F: Family>(skb: Skb) -> Result<Option<i32>, Fault> {
    if is_on() { action(global!(encrypted_in4, encrypted_in6, check_arrival(skb))) } else { Ok(None) }
}

/// For a packet that is about to leave through one, with the addresses that its sender gave it.
#[inline(always)]
pub fn begin_leaving<F: Family>(skb: Skb) -> Result<Option<i32>, Fault> {
    if is_on() { action(global!(encrypted_out4, encrypted_out6, check_sender(skb))) } else { Ok(None) }
}

/// For the same packet with its final addresses.
#[inline(always)]
pub fn leave<F: Family>(skb: Skb) -> Result<i32, Fault> {
    if !is_on() {
        return Ok(ACT_NEXT);
    }
    action(global!(encrypted_end4, encrypted_end6, check_departure(skb))).map(|action| action.unwrap_or(ACT_NEXT))
}

/// Whether [`check_tunnel`] has anything to check.
#[inline(always)]
pub fn may_refuse(skb: Skb) -> bool {
    is_on() && !Mark(skb.mark()).is_decrypted()
}

/// For a packet that comes out of the tunnel.
#[inline(always)]
pub fn check_tunnel<F: Family>(skb: Skb) -> Result<(), Fault> {
    if !may_refuse(skb) {
        return Ok(());
    }
    action(global!(clear_tunnel4, clear_tunnel6, check_clear_tunnel(skb))).map(drop)
}

/// For a packet of a pod that the stack routes to another node. The stack encrypts before `netdev_out` translates, so a pod
/// that has asked this node's port would get the answer from the backend's own address.
#[inline(always)]
pub fn exempts_translated_reply<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>) -> bool {
    let is_exempt = IPSEC.load() != 0 && nat::applies(packet) && nat::knows(skb, packet, CtScope::OUT);
    if is_exempt {
        skb.set_mark(Mark::PAST_IPSEC);
    }
    is_exempt
}

/// Whether the peer behind this device would refuse an address of this node. The masquerading of kube-proxy or Docker ignores the
/// source of a route, and at a device without an address takes the host's first one.
#[inline(never)]
pub fn refuses_source<F: Family>(skb: Skb, packet: &Packet<F>) -> bool {
    is_at_wireguard(skb) && ranges::contain::<F>(&ENCRYPTED_RANGES, EncryptedList::Unpublished as u16, packet.saddr())
}

/// Notes for events whether a packet to this identity on the node at `tunnel` will be encrypted.
#[inline(always)]
pub fn note_way(trace: &mut TraceContext, tunnel: u32, identity: u32) {
    if is_on() {
        trace.flags = (trace.flags & !EventFlags::ENCRYPTED) | encrypted_flag(tunnel, identity) as u8;
    }
}

#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn encrypted_flag(tunnel: u32, identity: u32) -> u32 {
    if !event::is_monitored() {
        return 0;
    }
    let kind = if is_remote_node(identity) { Protected::PODS_AND_NODES } else { Protected::PODS };
    let limit = peer_behind(&IpcacheEntry { tunnel, ..IpcacheEntry::default() }).sent;
    if kind <= limit { EventFlags::ENCRYPTED.into() } else { 0 }
}

#[inline(always)]
fn action(result: u32) -> Result<Option<i32>, Fault> {
    match result {
        CONTINUE => Ok(None),
        DONE => Ok(Some(ACT_NEXT)),
        REDIRECTED => Ok(Some(ACT_REDIRECT)),
        _ => Err(fault!(UNENCRYPTED)),
    }
}

#[inline(always)]
pub fn is_at_wireguard(skb: Skb) -> bool {
    let has_device = |both: &u64| *both as u32 == skb.ifindex() || (*both >> 32) as u32 == skb.ifindex();
    WIREGUARD.load() != 0 && l3() != ETH && CONFIG.get(ConfigCell::WireguardDevices as u32).is_some_and(has_device)
}

/// Whether a packet may be one of this node's WireGuard, which knows its peers by their keys and not by their addresses.
#[inline(always)]
pub fn is_of_wireguard<F: Family>(packet: &Packet<F>) -> bool {
    WIREGUARD.load() != 0 && has_wireguard_ports(packet.proto, packet.sport, packet.dport)
}
