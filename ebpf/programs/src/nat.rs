//! Translates flows that cross the host's stack: destinations where packets enter it, sources where they leave it.
//!
//! So the stack sees the real ends of a flow in both directions. It routes, finds neighbours, and reports packets that are
//! too large.

use crate::{
    clock, ct, event,
    family::ETH,
    family_maps::FamilyMaps,
    fault::{Fault, fault},
    generations,
    globals::{CT_SYN, EGRESS_GATEWAY, SERVES_OUTSIDE, WIREGUARD},
    host_routing,
    packet::{Icmp, Packet, RST, UNKNOWN},
    rewrite::{self, Rewrite},
    skb::{Buffer, Skb, l3},
    source_port,
    subprogram::subprogram,
};
use aya_ebpf::bindings::{BPF_ANY, BPF_NOEXIST};
use ebpf_abi::{BackendState, CtFlags, CtKey, CtScope, NatEntry, SourceFile};

const FILE: SourceFile = SourceFile::Nat;

/// How many ports are tried. The later half of the tries also takes ports of connections that have just closed.
const TRIES: u32 = 32;

/// Whether anything of this family is translated at the node's devices.
#[inline(always)]
pub fn is_on<F: FamilyMaps>() -> bool {
    let may_be_wireguard = WIREGUARD.load() != 0 && l3() != ETH;
    let is_needed = SERVES_OUTSIDE.load() | EGRESS_GATEWAY.load() != 0 || F::masquerades() || may_be_wireguard;
    is_needed && !F::is_none(&F::router())
}

/// Whether a packet at one of the node's devices may need a translation.
#[inline(always)]
pub fn applies<F: FamilyMaps>(packet: &Packet<F>) -> bool {
    is_on::<F>() && packet.proto != UNKNOWN && !packet.is_tunnel() && !F::on_link(&packet.daddr())
}

/// Translates a packet of a known flow. Returns whether it is one.
#[inline(always)]
pub fn translate<F: FamilyMaps + Rewrite>(skb: Skb, packet: &mut Packet<F>, scope: u8) -> Result<bool, Fault> {
    if knows(skb, packet, scope) { apply(skb, packet).map(|()| true) } else { Ok(false) }
}

/// The first half of [`translate`]: it only sets [`Packet::target`].
#[inline(always)]
pub fn knows<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>, scope: u8) -> bool {
    packet.begin_rewrite();
    (packet.flow.scope, packet.nat_flags) = (scope, 0);
    subprogram!(find_nat4, find_nat6, find(skb, packet)) != 0
}

/// Stores the translation of a new flow to [`Packet::target`], or to another source port. [`apply`] changes the packet.
#[inline(always)]
pub fn begin<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>, backend_id: u32) -> Result<(), Fault> {
    if !packet.has_ports() && !packet.is_echo_request() {
        return Err(fault!(NAT_UNSUPPORTED_PROTOCOL));
    }
    if subprogram!(create_nat4, create_nat6, create(skb, packet, backend_id)) == 0 {
        return Err(fault!(NAT_NO_MAPPING));
    }
    Ok(())
}

/// As [`begin`], for a target whose source is an address of the node.
#[inline(always)]
pub fn begin_from_node<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>) -> Result<(), Fault> {
    avoid_low_port(packet);
    begin(skb, packet, 0)
}

/// Removes the translation that [`knows`] has found, if it is one of the source of datagrams. Returns whether it has.
#[inline(always)]
pub fn end_datagrams<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>) -> bool {
    subprogram!(end_datagrams4, end_datagrams6, remove_source(skb, packet)) != 0
}

/// The entry for replies stays for those that are under way.
#[inline(always)]
fn remove_source<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>) -> bool {
    let is_of_source = |entry: &mut NatEntry<_>| entry.reply == 0 && entry.backend_id == 0;
    // A global function must use its context, or the compiler does not pass it.
    if skb.forget(packet.is_datagram().into()) == 0 || !F::nat().get(&packet.flow).is_some_and(is_of_source) {
        return false;
    }
    F::nat().remove(&packet.flow);
    (packet.target, packet.nat_flags) = (packet.flow, 0);
    true
}

/// Lower ports are those of the node's servers, and some peers trust them.
#[inline(always)]
pub fn avoid_low_port<F: FamilyMaps>(packet: &mut Packet<F>) {
    if packet.has_ports() && u16::from_be(packet.sport) < source_port::LOWEST {
        packet.target.sport = source_port::random();
    }
}

/// Whether this node gave the flow its backend, and its replies must come back through this node.
#[inline(always)]
pub fn is_balanced_here<F: FamilyMaps>(packet: &mut Packet<F>) -> bool {
    packet.key = packet.flow.reversed(CtScope::OUT);
    F::nat().get(&packet.key).is_some_and(|entry| {
        entry.backend_id != 0 && entry.flags & CtFlags::DIRECT_RETURN == 0 && entry.lifetime > clock::now()
    })
}

/// Makes [`Packet::nat`] the entry for replies to [`Packet::target`], whichever flow had that tuple.
#[inline(always)]
pub fn set_reply<F: FamilyMaps>(packet: &mut Packet<F>) -> bool {
    if let Some(entry) = opposite(packet).filter(|entry| !packet.is_syn() && is_same::<F>(&entry.to, &packet.nat.to)) {
        entry.lifetime = entry.lifetime.max(packet.nat.lifetime);
        return true;
    }
    // This node may once have given the same tuple another backend.
    F::nat().remove(&packet.flow);
    F::nat().insert(&packet.key, &packet.nat, BPF_ANY)
}

/// Gives the packet the tuple of [`Packet::target`].
#[inline(always)]
pub fn apply<F: Rewrite>(skb: Skb, packet: &mut Packet<F>) -> Result<(), Fault> {
    if rewrite::to_target(skb, packet) { rewrite::flush(skb, packet) } else { Err(fault!(WRITE_ERROR)) }
}

/// Sets the target from the flow's entry, and keeps the entries of both directions alive.
#[inline(always)]
pub fn find<F: FamilyMaps>(skb: impl Buffer, packet: &mut Packet<F>) -> bool {
    let now = clock::now();
    let Some(entry) = F::nat().get(&packet.flow).filter(|entry| is_usable(packet, entry, now)) else { return false };
    (packet.target, packet.nat_flags) = (entry.target(), entry.flags);
    if packet.icmp == Icmp::Error || is_closed(entry) {
        return true;
    }
    if packet.tcp_flags & RST == 0 {
        entry.set_acknowledged(packet.acknowledged);
    } else if opposite(packet).is_some_and(|other| !packet.is_in_window(other.acknowledged())) {
        return true;
    }
    let mut flags = entry.flags;
    let lifetime = now + advance(skb, &mut flags, packet, entry.reply != 0);
    if (flags, lifetime) != (entry.flags, entry.lifetime) {
        (entry.flags, entry.lifetime) = (flags, lifetime);
        packet.nat = NatEntry { to: packet.flow.reversed(0), reply: entry.reply ^ 1, ..*entry };
        match opposite(packet) {
            Some(other) if is_same::<F>(&other.to, &packet.nat.to) => (other.flags, other.lifetime) = (flags, lifetime),
            // The map was full, and the tuple has gone to another flow.
            Some(_) => {
                entry.lifetime = 0;
                (packet.target, packet.nat_flags) = (packet.flow, 0);
                return false;
            }
            None => drop(F::nat().insert(&packet.key, &packet.nat, BPF_NOEXIST)),
        }
    }
    true
}

/// Notes a packet in the flags, and returns how long the entry lives. One that cannot see a connection's end would fill the map.
#[inline(always)]
fn advance<F: FamilyMaps>(skb: impl Buffer, flags: &mut u16, packet: &Packet<F>, reply: bool) -> u32 {
    let life = ct::advance(skb, flags, packet, reply, false);
    if *flags & CtFlags::ONE_WAY != 0 && *flags & CtFlags::CLOSED != 0 { life.min(2 * CT_SYN.load()) } else { life }
}

/// False if the entry has expired, a new connection has the tuple of an old one, or the flow's backend is gone.
#[inline(always)]
fn is_usable<F: FamilyMaps>(packet: &Packet<F>, entry: &NatEntry<F::Addr>, now: u32) -> bool {
    let has_backend = || {
        // SAFETY: the value is read at once.
        unsafe { F::backends().get(entry.backend_id) }
            .is_some_and(|backend| backend.state == BackendState::ACTIVE || !packet.is_syn())
    };
    let reopens = packet.is_syn() && entry.flags & CtFlags::CLOSED != 0;
    entry.lifetime > now && (entry.reply != 0 || (!reopens && (entry.backend_id == 0 || has_backend())))
}

/// Creates the entry for replies, which claims the port, and then that for this direction.
#[inline(always)]
fn create<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>, backend_id: u32) -> bool {
    create_reply(skb, packet, backend_id) && subprogram!(store_nat4, store_nat6, store_and_report(skb, packet)) != 0
}

/// Leaves the entry for this direction in [`Packet::nat`].
#[inline(always)]
pub fn create_reply<F: FamilyMaps>(skb: impl Buffer, packet: &mut Packet<F>, backend_id: u32) -> bool {
    prepare_reply(packet);
    let (now, mut flags) = (clock::now(), packet.nat_flags);
    let lifetime = now + advance(skb, &mut flags, packet, false);
    (packet.nat.lifetime, packet.nat.backend_id, packet.nat.flags) = (lifetime, backend_id, flags);
    if ct::awaits_copy(packet) || !(0..TRIES).any(|tried| claim(packet, now, tried >= TRIES / 2)) {
        return false;
    }
    packet.nat.to = packet.target;
    (packet.nat.reply, packet.nat_flags) = (0, packet.nat.flags);
    true
}

#[inline(always)]
fn store_and_report<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>) -> bool {
    store(packet, |packet| event::translated(skb, packet))
}

/// Not inlined, because the caller needs its stack.
#[inline(never)]
fn prepare_reply<F: FamilyMaps>(packet: &mut Packet<F>) {
    (packet.nat.to, packet.nat.reply, packet.nat.pad) = (packet.flow.reversed(0), 1, 0);
}

/// Stores [`Packet::nat`]. If another CPU has just done so for the flow's second packet, that entry counts.
#[inline(always)]
pub fn store<F: FamilyMaps>(packet: &mut Packet<F>, report: impl FnOnce(&mut Packet<F>)) -> bool {
    if !F::nat().insert(&packet.flow, &packet.nat, BPF_NOEXIST) {
        // An entry without a backend does not count where one is wanted.
        let is_rival = |entry: &&mut NatEntry<_>| {
            is_usable(packet, entry, clock::now()) && (entry.backend_id != 0 || packet.nat.backend_id == 0)
        };
        if let Some(rival) = F::nat().get(&packet.flow).filter(is_rival) {
            (packet.target, packet.nat_flags) = (rival.target(), rival.flags);
            if !is_same::<F>(&packet.target, &packet.nat.to) {
                // What `claim` has taken.
                F::nat().remove(&packet.key);
            }
            return true;
        }
        if !F::nat().insert(&packet.flow, &packet.nat, BPF_ANY) {
            return false;
        }
    }
    if !is_same::<F>(&packet.flow, &packet.target) {
        report(packet);
    }
    true
}

/// Claims the target's tuple, or else draws another port.
#[inline(never)]
fn claim<F: FamilyMaps>(packet: &mut Packet<F>, now: u32, takes_closed: bool) -> bool {
    let flags = match opposite(packet) {
        Some(other)
            if other.lifetime <= now
                || (takes_closed && is_closed(other))
                || is_same::<F>(&other.to, &packet.nat.to) =>
        {
            BPF_ANY
        }
        _ => BPF_NOEXIST,
    };
    if F::nat().insert(&packet.key, &packet.nat, flags) {
        if host_routing::is_on() {
            generations::note_changed(packet);
        }
        return true;
    }
    // A tuple has the identifier of an echo request as its destination port.
    let port = if packet.proto == F::ICMP { &mut packet.target.dport } else { &mut packet.target.sport };
    *port = source_port::random();
    // The backend's node would not know the client's own port.
    packet.nat.flags &= !(CtFlags::DIRECT | CtFlags::MOVED);
    false
}

/// The entry for packets that answer the target. Its key is left in the packet.
#[inline(always)]
fn opposite<F: FamilyMaps>(packet: &mut Packet<F>) -> Option<&'static mut NatEntry<F::Addr>> {
    packet.key = packet.target.reversed(packet.flow.scope ^ CtScope::IN ^ CtScope::OUT);
    F::nat().get(&packet.key)
}

#[inline(always)]
fn is_closed<A>(entry: &NatEntry<A>) -> bool {
    entry.flags & CtFlags::CLOSED == CtFlags::CLOSED
}

#[inline(always)]
pub fn is_same<F: FamilyMaps>(one: &CtKey<F::Addr>, other: &CtKey<F::Addr>) -> bool {
    (one.sport, one.dport) == (other.sport, other.dport)
        && F::equal(one.saddr, other.saddr)
        && F::equal(one.daddr, other.daddr)
}
