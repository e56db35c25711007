//! Writes entries of the flow cache, and gives conntrack the counts of those that end.

use super::{is_on, set_of, way_of, word};
use crate::{
    bandwidth, checksum,
    family_maps::FamilyMaps,
    generations::Counters,
    packet::{FIN, Packet, RST, SYN},
    select,
    skb::Skb,
    subprogram::{global, subprogram},
};
use ebpf_abi::{CACHE_WAYS, CachedFlow, Exit, Generation, Tracked, Tuple};

/// A packet of a further flow replaces an entry of a full set once in so many times. Busy flows still get in soon, and more flows
/// than fit do not keep evicting each other.
const EVICTS_EVERY: u32 = 16;

/// Call it after a walk.
#[inline(always)]
pub fn store<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>) {
    if packet.decision.is_steady && packet.decision.exit != Exit::OTHER {
        subprogram!(cache_flow4, cache_flow6, is_stored(skb, packet));
    }
}

#[inline(always)]
fn is_stored<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>) -> bool {
    is_on()
        && packet.tcp_flags & (SYN | FIN | RST) == 0
        && packet.client_port == 0
        && !(packet.decision.exit == Exit::POD && bandwidth::has_limits(packet.decision.endpoint))
        && write(skb, packet).is_some()
}

#[inline(always)]
fn write<F: FamilyMaps>(skb: Skb, packet: &Packet<F>) -> Option<()> {
    let decision = &packet.decision;
    let (set, counters) = (set_of::<F>(decision.hash)?, Counters::get()?);
    let way = way_of(skb, &set.hashes, |hash| hash == decision.hash)
        .or_else(|| way_of(skb, &set.ticks, |tick| tick != decision.tick))
        .unwrap_or_else(|| select::random() as usize % (EVICTS_EVERY as usize * CACHE_WAYS));
    let entry = set.flows.get_mut(way)?;
    hand_over_counts::<F>(skb, entry, decision.hash, way);

    (entry.origin, entry.from, entry.proto) = (decision.origin, decision.from, packet.proto);
    (entry.tcp_flags, entry.acknowledged) = (packet.tcp_flags, packet.acknowledged);
    (entry.exit, entry.tracked, entry.next_hop) = (decision.exit, decision.tracked, decision.next_hop);
    entry.src_identity = decision.src_identity;
    entry.macs = skb.at(0).map_or([0; 3], |macs| *macs);
    entry.to = Tuple { addrs: [packet.saddr(), packet.daddr()], ports: [packet.sport, packet.dport] };
    let (from, to) = (&entry.from, &entry.to);
    let is_same = word(from.ports) == word(to.ports) && (0..2).all(|end| F::equal(from.addrs[end], to.addrs[end]));
    entry.is_translated = (!is_same).into();
    entry.difference = checksum::difference(&from.addrs, &to.addrs);

    entry.flows = [Generation::of_flow(from.addrs, from.ports), Generation::of_key(&entry.conntrack_key(Tracked::OUT))];
    entry.flows_sum = decision.flow.wrapping_add(counters.read(entry.flows[1]));
    entry.sources = [
        Generation::EVERYTHING,
        Generation::of_address(from.addrs[0]),
        Generation::of_address(from.addrs[1]),
        Generation::of_address(to.addrs[1]),
        Generation::of_identity(decision.src_identity),
        Generation::of_identity(decision.dst_identity),
        Generation::of_backend(decision.backend_id),
        Generation::of_frontend(packet.rev_nat),
    ];
    entry.sum = counters.sum(&entry.sources);
    entry.changes = counters.read(Generation::CHANGES);
    // After a change during the walk, the sum may be newer than what the walk has read.
    set.ticks[way] = if entry.changes == decision.changes { decision.tick } else { 0 };
    set.hashes[way] = decision.hash;
    Some(())
}

/// Adds the hits of an entry to the flow's conntrack entries.
#[inline(always)]
pub fn hand_over_counts<F: FamilyMaps>(skb: Skb, entry: &mut CachedFlow<F::Addr>, hash: u32, way: usize) {
    if entry.packets != 0 {
        crate::subprogram::expose(entry);
        global!(add_counts4, add_counts6, add_counts(skb, hash, way));
        crate::subprogram::expose(entry);
    }
}

#[inline(always)]
fn add_counts<F: FamilyMaps>(skb: Skb, hash: u32, way: u32) -> bool {
    // A global function must use its context, or the compiler does not pass it.
    let Some(entry) = set_of::<F>(hash).map(|set| &mut set.flows[skb.forget(way) as usize % CACHE_WAYS]) else {
        return false;
    };
    for bit in (0..Tracked::BITS).map(|bit| 1 << bit) {
        if entry.tracked & bit != 0
            && let Some(tracked) = F::ct().get(&entry.conntrack_key(bit))
        {
            tracked.packets += u64::from(entry.packets);
            tracked.bytes += entry.bytes;
        }
    }
    (entry.packets, entry.bytes) = (0, 0);
    true
}
