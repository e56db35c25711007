//! Drops what would pass in the clear between nodes that encrypt.
//!
//! The host's stack does the encryption: routes lead into a WireGuard device, or XFRM policies apply. These checks make sure
//! that nothing leaks when a route is missing, and that nobody on the underlay can speak for a pod. They look at the packet
//! as it is on the wire, so they come before the translations on the way in and after them on the way out.

use crate::{
    encap,
    event::{self, TraceContext},
    family::{ETH, Family, V4, V6},
    family_maps::FamilyMaps,
    fault::{Fault, fault},
    globals::{CLEAR_PORTS, ENCRYPTS, IPSEC, TUNNEL_PORT, WIREGUARD},
    ipcache,
    maps::{CONFIG, ENCRYPTED_RANGES, ENCRYPTION_PEERS, TUNNELS},
    nat,
    next_hop::{Found, LOOPBACK_DEVICE, NextHop},
    packet::{ACK, Packet, SYN, TCP, UDP},
    quote, ranges,
    skb::{ACT_NEXT, ACT_REDIRECT, Skb, l3},
};
use aya_ebpf::{bindings::__sk_buff, helpers::generated::bpf_redirect};
use ebpf_abi::{
    Addr6, ConfigCell, CtScope, EncryptedList, EncryptionPeer, EventFlags, IpcacheEntry, Mark, Protected, SourceFile,
    WIREGUARD_PORTS, is_numbered_tunnel, is_remote_node, is_world, reserved,
};

const FILE: SourceFile = SourceFile::Encryption;

const ESP: u8 = 50;
const FRAGMENT6: u8 = 44;
const SSH: u16 = 22;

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

/// What is read of a packet here. It does not depend on the parser, which refuses ESP and holds fragments back.
struct Headers<F: Family> {
    source: F::Addr,
    destination: F::Addr,
    proto: u8,
    /// The first two words behind the IP header; zeros in a later fragment.
    ports: [u16; 2],
    /// Whether it may begin a connection of TCP.
    opens: bool,
    is_fragment: bool,
    is_later_fragment: bool,
}

#[inline(always)]
pub fn is_on() -> bool {
    ENCRYPTS.load() != 0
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
fn check_arrival<F: FamilyMaps>(skb: Skb, headers: &Headers<F>) -> u32 {
    // Read first: behind the branch, the compiler would share the field's address with the write, which the verifier refuses.
    let is_decrypted = Mark(skb.mark()).is_decrypted();
    if is_at_wireguard(skb) {
        skb.set_mark(Mark::DECRYPTED);
        return if headers.is_tunnel() { DONE } else { CONTINUE };
    }
    // IPsec sends a packet through its device once more when it has decrypted it.
    if is_decrypted {
        return CONTINUE;
    }
    if headers.is_encrypted()
        && let Some(peer) = peer(&F::widen(headers.source))
        && ipcache::is_of_host::<F>(&headers.destination)
    {
        if IPSEC.load() != 0 {
            skb.set_mark(Mark::of_ipsec_peer(peer.number));
        }
        return DONE;
    }
    // The tunnel's packets are checked where they come out of it, because they can get there through any device.
    let remote = ipcache::resolve::<F>(&headers.source);
    let limit = peer_behind(&remote).received;
    if remote.behind() != 0
        && is_in_list::<F>(EncryptedList::ClearDestinations, &headers.destination)
        && !is_pod::<F>(&headers.destination)
    {
        return CONTINUE;
    }
    // Whatever else its destination is: a load balancer or a route would take it on to a pod, with the identity of its source.
    if is_own_pod::<F>(&headers.source) || (remote.behind() != 0 && limit >= Protected::PODS_AND_NODES) {
        return DROP;
    }
    if limit >= Protected::PODS_AND_NODES && leads_to_encrypted_pod::<F>(&headers.destination) {
        return DROP;
    }
    if is_protected(headers, &headers.destination, &remote, limit) {
        return DROP;
    }
    // A pod may still have flows with such an address, and would take the packet for a reply.
    let is_forged = is_unknown(&remote)
        && (is_in_list::<F>(EncryptedList::Pods, &headers.source)
            || is_in_list::<F>(EncryptedList::Nodes, &headers.source))
        && (is_own_pod::<F>(&headers.destination) || leads_to_encrypted_pod::<F>(&headers.destination));
    if is_forged { DROP } else { CONTINUE }
}

#[inline(always)]
fn is_in_list<F: Family>(list: EncryptedList, addr: &F::Addr) -> bool {
    ranges::contain::<F>(&ENCRYPTED_RANGES, list as u16, *addr)
}

/// Whether no other node is known to have the address, while unknown nodes are not reached in the clear. One may have taken an
/// address from this node while the agent is down.
#[inline(always)]
fn is_unknown(entry: &IpcacheEntry) -> bool {
    entry.tunnel == 0
        && (is_world(entry.identity) || entry.identity == reserved::HOST)
        && stranger().sent != Protected::NOTHING
}

/// Another node's pod sends through this one to a gateway's destination, or to a node port's backend.
#[inline(always)]
fn is_pod<F: FamilyMaps>(addr: &F::Addr) -> bool {
    is_own_pod::<F>(addr) || ipcache::resolve::<F>(addr).behind() != 0
}

/// Whether this node would encrypt a packet for another node's pod, and so vouch for its source.
#[inline(always)]
fn leads_to_encrypted_pod<F: FamilyMaps>(destination: &F::Addr) -> bool {
    let entry = ipcache::resolve::<F>(destination);
    entry.behind() != 0 && peer_behind(&entry).sent != Protected::NOTHING
}

#[inline(always)]
fn check_sender<F: FamilyMaps>(skb: Skb, headers: &Headers<F>) -> u32 {
    if skb.ingress_ifindex() == 0 && headers.is_tunnel() {
        let peer = peer(&F::widen(headers.destination));
        return match is_at_wireguard(skb) {
            // The device would drop it too, but not tell anybody.
            true if peer.is_none() => DROP,
            true => DONE,
            false if peer.unwrap_or_else(stranger).sent == Protected::NOTHING => CONTINUE,
            false => DROP,
        };
    }
    if headers.is_encrypted() && peer(&F::widen(headers.destination)).is_some() && !is_own_pod::<F>(&headers.source) {
        return DONE;
    }
    let is_closed = if is_in_list::<F>(EncryptedList::Pods, &headers.destination) {
        is_held_to_ranges(headers)
    } else {
        is_in_list::<F>(EncryptedList::Nodes, &headers.destination) && is_pod::<F>(&headers.source)
    };
    // A node that is not known, or its pod, would get the packet by the default route.
    if is_closed && is_unknown(&ipcache::resolve::<F>(&headers.destination)) { DROP } else { CONTINUE }
}

/// Whether a packet's sender reaches only known nodes in the ranges of pods. A range that is too wide must cut the node off neither
/// from its stores nor from its administrators.
#[inline(always)]
fn is_held_to_ranges<F: FamilyMaps>(headers: &Headers<F>) -> bool {
    if is_pod::<F>(&headers.source) {
        return true;
    }
    if CONFIG.get(ConfigCell::HostKeepsToRanges as u32) != Some(&1) {
        return false;
    }
    let answers_ssh = headers.proto == TCP && headers.ports[0] == SSH.to_be();
    !ipcache::is_of_host::<F>(&headers.source) || !(answers_ssh || headers.leads_to_keys())
}

#[inline(always)]
fn check_departure<F: FamilyMaps>(skb: Skb, headers: &Headers<F>) -> u32 {
    if is_at_wireguard(skb) {
        let is_own = is_own_pod::<F>(&headers.source) || !is_world(ipcache::resolve::<F>(&headers.source).identity);
        return if is_own { CONTINUE } else { pass_by(skb, headers) };
    }
    let remote = ipcache::resolve::<F>(&headers.destination);
    let limit = peer_behind(&remote).sent;
    if skb.ingress_ifindex() != 0 && is_misled::<F>(headers, limit) {
        return DROP;
    }
    // The first fragment may have been dropped, and the others have most of the text.
    let is_bare_fragment = headers.is_later_fragment && limit == Protected::ALL && !Mark(skb.mark()).is_encrypted();
    if is_protected(headers, &headers.source, &remote, limit)
        || (is_bare_fragment && ipcache::is_of_host::<F>(&headers.source))
    {
        let is_between_nodes = limit == Protected::ALL && remote.behind() == 0 && !is_own_pod::<F>(&headers.source);
        return if is_between_nodes && headers.proto == TCP && !headers.opens { into_wireguard() } else { DROP };
    }
    // The packet that an error quotes may have come encrypted.
    let may_leak =
        limit != Protected::NOTHING && quote::is_error::<F>(headers.proto, headers.ports[0].to_ne_bytes()[0]);
    if may_leak && !headers.is_later_fragment && !quote::shorten::<F>(skb, &headers.source, &headers.destination) {
        DROP
    } else {
        CONTINUE
    }
}

/// Whether a packet that has come encrypted would go on in the clear: its address has moved to another node, or the route to this
/// node's pods is missing. `limit` is that of its destination.
#[inline(always)]
fn is_misled<F: FamilyMaps>(headers: &Headers<F>, limit: u8) -> bool {
    let sender = ipcache::resolve::<F>(&headers.source);
    let received = peer_behind(&sender).received;
    let is_of_pod = sender.behind() != 0 && received >= Protected::PODS_AND_NODES;
    (is_of_pod && limit != Protected::NOTHING)
        || (received != Protected::NOTHING && is_own_pod::<F>(&headers.destination))
}

/// Routing sees the port of a reply before it is translated. If that is a clear one and the final one is not, it has chosen the card.
#[inline(always)]
fn into_wireguard() -> u32 {
    let Some(both) = CONFIG.get(ConfigCell::WireguardDevices as u32) else { return DROP };
    // SAFETY: plain numbers.
    if unsafe { bpf_redirect(*both as u32, 0) } == ACT_REDIRECT.into() { REDIRECTED } else { DROP }
}

/// The peer accepts only our own addresses. A client outside that keeps its address, as with DSR, came in the clear anyway.
#[inline(always)]
fn pass_by<F: Family>(skb: Skb, headers: &Headers<F>) -> u32 {
    let mut hop = NextHop::between::<F>(&headers.source, &headers.destination, LOOPBACK_DEVICE);
    hop.len = 1;
    if hop.look_up_in_main_table(skb.0.cast()) != Found::Nothing && hop.redirect(skb) { REDIRECTED } else { DROP }
}

#[inline(always)]
fn check_clear_tunnel<F: FamilyMaps>(skb: Skb, headers: &Headers<F>) -> u32 {
    // A fragment that had to wait has lost its tunnel key, and was checked when it came.
    let Some(sender) = encap::sender(skb) else { return CONTINUE };
    if peer(&sender).unwrap_or_else(stranger).received != Protected::NOTHING {
        return DROP;
    }
    // Anybody can send with the address of a node that does not encrypt.
    let claimed = ipcache::resolve::<F>(&headers.source);
    if peer_behind(&claimed).received == Protected::NOTHING { CONTINUE } else { DROP }
}

/// Whether a packet between an address of this node and one of another is within the `limit`.
#[inline(always)]
fn is_protected<F: FamilyMaps>(headers: &Headers<F>, local: &F::Addr, remote: &IpcacheEntry, limit: u8) -> bool {
    if limit == Protected::NOTHING {
        return false;
    }
    let kind = match (is_own_pod::<F>(local), remote.behind() != 0) {
        (true, true) => Protected::PODS,
        (true, false) => Protected::PODS_AND_NODES,
        (false, _) if !ipcache::is_of_host::<F>(local) => return false,
        (false, true) => Protected::PODS_AND_NODES,
        (false, false) if limit < Protected::ALL || headers.stays_clear() => return false,
        (false, false) => Protected::ALL,
    };
    kind <= limit
}

/// The node's router and ingress addresses count too.
#[inline(never)]
fn is_own_pod<F: FamilyMaps>(addr: &F::Addr) -> bool {
    F::in_pod_cidr(addr) == Some(true)
        || F::endpoints().get_ptr(addr).is_some()
        // SAFETY: the value is read at once.
        || unsafe { F::ipcache().get(addr) }.is_some_and(|row| row.identity == reserved::INGRESS && row.tunnel == 0)
}

#[inline(always)]
fn peer(node: &Addr6) -> Option<EncryptionPeer> {
    // SAFETY: the value is copied at once.
    unsafe { ENCRYPTION_PEERS.get(node) }.copied()
}

/// The node that has an address. Nothing is protected for addresses outside of the mesh.
#[inline(always)]
fn peer_behind(entry: &IpcacheEntry) -> EncryptionPeer {
    if entry.tunnel == 0 {
        return EncryptionPeer::default();
    }
    let found = match is_numbered_tunnel(entry.tunnel) {
        // SAFETY: the value is used at once.
        true => unsafe { TUNNELS.get(entry.tunnel) }.and_then(peer),
        false => peer(&V4::widen(entry.tunnel)),
    };
    found.unwrap_or_else(stranger)
}

/// A node without a row.
#[inline(always)]
fn stranger() -> EncryptionPeer {
    let begins = CONFIG.get(ConfigCell::BeginsEncryption as u32) == Some(&1);
    let limit = if begins { Protected::NOTHING } else { Protected::PODS_AND_NODES };
    EncryptionPeer { sent: limit, received: limit, number: 0 }
}

/// Takes a TCP port in network order. It is a global function, so that the verifier tries its comparisons once.
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn is_clear_port(port: u32) -> u32 {
    let port = port as u16;
    let [a, b, c, d, e, f, g, h] = CLEAR_PORTS.load();
    let is_given = port == a || port == b || port == c || port == d || port == e || port == f || port == g || port == h;
    let is_in = |cell: ConfigCell| {
        let four = CONFIG.get(cell as u32).copied().unwrap_or_default();
        port == four as u16 || port == (four >> 16) as u16 || port == (four >> 32) as u16 || port == (four >> 48) as u16
    };
    (port != 0 && (is_given || is_in(ConfigCell::StorePorts) || is_in(ConfigCell::MoreStorePorts))).into()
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

#[inline(always)]
fn has_wireguard_ports(proto: u8, source: u16, destination: u16) -> bool {
    let port = u16::from_be(destination);
    proto == UDP && source == destination && (port == WIREGUARD_PORTS[0] || port == WIREGUARD_PORTS[1])
}

// === impl Headers ===

impl<F: Family> Headers<F> {
    /// What has no whole IP header is left to the parser and the stack, which drop it.
    #[inline(always)]
    fn with(skb: Skb, check: impl FnOnce(Skb, &Self) -> u32) -> u32 {
        Self::read(skb).map_or(CONTINUE, |headers| match check(skb, &headers) {
            // The later fragments have no ports, and pass only if the parser has seen the first.
            DONE if headers.is_fragment && headers.proto == UDP => CONTINUE,
            result => result,
        })
    }

    #[inline(always)]
    fn read(skb: Skb) -> Option<Self> {
        let [source, destination] = skb.load::<[F::Addr; 2]>(l3() + F::SADDR)?;
        let [first, _, _, fragment, last] = skb.load::<[u16; 5]>(l3())?;
        let (proto, l4, is_later_fragment) = match (F::V6, fragment.to_ne_bytes()[0]) {
            (true, FRAGMENT6) => {
                let [next, offset] = skb.load::<[u16; 2]>(l3() + 40)?;
                (next.to_ne_bytes()[0], 48, u16::from_be(offset) & 0xfff8 != 0)
            }
            (true, next) => (next, 40, false),
            (false, _) => {
                let words = u32::from(first.to_ne_bytes()[0] & 0xf);
                (last.to_ne_bytes()[1], words * 4, u16::from_be(fragment) & 0x1fff != 0)
            }
        };
        // Not in an `Option`: the compiler would split one that is `None` out of any register, which the verifier may refuse.
        let mut ports = 0_u32;
        let mut flags = u32::from_ne_bytes([0, SYN, 0, 0]);
        if !is_later_fragment && skb.load_words(l3() + l4, &mut ports) && proto == TCP {
            skb.load_words(l3() + l4 + 12, &mut flags);
        }
        let [a, b, c, d] = ports.to_ne_bytes();
        Some(Self {
            source,
            destination,
            proto,
            ports: [u16::from_ne_bytes([a, b]), u16::from_ne_bytes([c, d])],
            opens: flags.to_ne_bytes()[1] & (SYN | ACK) == SYN,
            is_fragment: if F::V6 { l4 == 48 } else { u16::from_be(fragment) & 0x3fff != 0 },
            is_later_fragment,
        })
    }

    #[inline(always)]
    fn is_tunnel(&self) -> bool {
        self.proto == UDP && self.ports[1] == TUNNEL_PORT.load().to_be()
    }

    #[inline(always)]
    fn is_encrypted(&self) -> bool {
        if IPSEC.load() != 0 {
            return self.proto == ESP;
        }
        has_wireguard_ports(self.proto, self.ports[0], self.ports[1])
    }

    /// Whether nodes need it to set up their encryption. A later fragment may be one of WireGuard, and the stack takes none alone.
    #[inline(always)]
    fn stays_clear(&self) -> bool {
        self.is_later_fragment || self.is_encrypted() || self.leads_to_keys()
    }

    /// Whether it is for a store, or finds the way there.
    #[inline(always)]
    fn leads_to_keys(&self) -> bool {
        if self.proto == TCP {
            // Anybody can choose a source port, and would reach all servers of the node.
            let source = if self.opens { 0 } else { self.ports[0] };
            return (is_clear_port(source.into()) | is_clear_port(self.ports[1].into())) != 0;
        }
        // Neighbour discovery.
        F::V6 && self.proto == F::ICMP && matches!(self.ports[0].to_ne_bytes()[0], 133..=137)
    }
}
