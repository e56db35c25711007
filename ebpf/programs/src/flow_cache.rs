//! Repeats the decision on an earlier packet of the same flow: its translation, its verdict and its next hop.
//!
//! ```text
//!   find ──hit──> translate ──────────────────────────> exit
//!     └───miss──> the hook's walk ──> store (if steady) ──┘
//! ```
//! A hit must do exactly what the walk would. So only packets that tell conntrack and monitors nothing new are hits, an entry
//! ends with its tick, and `generations` ends it sooner when anything changes that the walk has read. The host's routes are
//! never cached.

mod store;

pub use self::store::store;
use crate::{
    clock, event, exit,
    family::{ETH, Family},
    family_maps::FamilyMaps,
    generations::Counters,
    globals::FLOW_CACHE_SETS,
    maps::CACHE_COUNTS,
    metrics,
    packet::TCP,
    rewrite::Rewrite,
    segment::{Headers, Tcp},
    skb::Skb,
};
use aya_ebpf::{
    bindings::{BPF_F_MARK_MANGLED_0, BPF_F_PSEUDO_HDR},
    helpers::generated::bpf_redirect_peer,
};
use ebpf_abi::{CACHE_WAYS, CacheSet, CachedFlow, Direction, Exit, FORWARDED, Fold, Generation, Tuple, mix};

/// In place of an action: the walk decides.
pub const MISS: i32 = 102;
/// In an origin, beside the VNI. The index of an interface never has this bit.
pub const FROM_TUNNEL: u32 = 1 << 31;

/// What is noted before and during a walk.
#[repr(C)]
pub struct Decision<A> {
    /// Whether the next such packet may skip the walk. Whatever has to see it clears this.
    pub is_steady: bool,
    /// These four are as in [`CachedFlow`].
    pub exit: u8,
    pub tracked: u8,
    pub next_hop: u32,
    pub src_identity: u32,
    pub dst_identity: u32,
    pub backend_id: u32,
    /// The receiving pod.
    pub endpoint: u16,
    origin: u32,
    from: Tuple<A>,
    hash: u32,
    /// The clock and two counters, as they were before the walk read anything.
    tick: u32,
    changes: u32,
    flow: u32,
}

type Entry<F> = &'static mut CachedFlow<<F as Family>::Addr>;

#[inline(always)]
pub fn is_on() -> bool {
    FLOW_CACHE_SETS.load() != 0
}

/// The valid entry of the packet whose IP header is at `offset`. Without one, the packet's [`Decision`] is prepared.
#[inline(always)]
pub fn find<F: FamilyMaps>(skb: Skb, offset: u32, origin: u32) -> Option<Entry<F>> {
    if !is_on() || event::reports_every_packet() {
        return skip::<F>();
    }
    let Some((headers, proto)) = Headers::<F>::at(skb, offset) else { return skip::<F>() };
    let (tcp_flags, acknowledged) = match skb.at::<Tcp>(offset + size_of::<F::Header>() as u32) {
        _ if proto != TCP => (0, 0),
        Some(tcp) => (tcp[6].to_ne_bytes()[1], tcp[4]),
        None => return skip::<F>(),
    };
    let ends = mix(F::saddr(&headers.ip).fold(), F::daddr(&headers.ip).fold());
    let hash = mix(ends ^ origin ^ u32::from(proto), word(headers.ports));
    let (Some(set), Some(counters)) = (set_of::<F>(hash), Counters::get()) else { return skip::<F>() };
    let (now, changes) = (clock::now(), counters.read(Generation::CHANGES));
    if let Some(way) = way_of(skb, &set.hashes, |known| known == hash) {
        let entry = &mut set.flows[way];
        if set.ticks[way] == now
            && (entry.origin, word(entry.from.ports), entry.proto) == (origin, word(headers.ports), proto)
            && F::equal(entry.from.addrs[0], F::saddr(&headers.ip))
            && F::equal(entry.from.addrs[1], F::daddr(&headers.ip))
            && (tcp_flags & !entry.tcp_flags, acknowledged) == (0, entry.acknowledged)
            && counters.sum(&entry.flows) == entry.flows_sum
            && (entry.changes == changes || counters.sum(&entry.sources) == entry.sum)
        {
            entry.changes = changes;
            return Some(entry);
        }
        set.ticks[way] = 0;
        store::hand_over_counts::<F>(skb, entry, hash, way);
    }
    count(false);
    let decision = begin::<F>(true)?;
    let Some(headers) = skb.at::<Headers<F>>(offset) else { return skip::<F>() };
    decision.from = Tuple { addrs: [F::saddr(&headers.ip), F::daddr(&headers.ip)], ports: headers.ports };
    (decision.origin, decision.hash, decision.tick, decision.changes) = (origin, hash, now, changes);
    decision.flow = counters.read(Generation::of_flow(decision.from.addrs, decision.from.ports));
    None
}

/// In place of [`find`], for a packet that must not be cached.
#[inline(always)]
pub fn skip<F: FamilyMaps>() -> Option<Entry<F>> {
    begin::<F>(false);
    None
}

/// Forwards a packet as its entry says. Only packets of pods have other exits than a pod.
#[inline(always)]
pub fn forward<F: Rewrite>(skb: Skb, entry: Entry<F>, is_from_pod: bool) -> i32 {
    count(true);
    entry.packets += 1;
    entry.bytes += u64::from(skb.len());
    if entry.is_translated != 0 && !translate::<F>(skb, entry) {
        return exit::fail::<F>(skb, entry.src_identity);
    }
    if is_from_pod {
        metrics::count(FORWARDED, Direction::EGRESS, skb.len());
        if entry.exit != Exit::POD {
            return exit::take::<F>(skb, entry.exit, entry.next_hop, entry.src_identity);
        }
    }
    metrics::count(FORWARDED, Direction::INGRESS, skb.len());
    if !skb.store_near(0, &entry.macs) || !skb.at(ETH).is_some_and(|header| F::decrement(skb, header)) {
        return exit::fail::<F>(skb, entry.src_identity);
    }
    // SAFETY: the arguments are numbers; all hooks with a cache are ingress hooks.
    unsafe { bpf_redirect_peer(entry.next_hop, 0) as i32 }
}

/// The ports need a call of their own, because a checksum that the network card is to finish has only the addresses.
#[inline(always)]
fn translate<F: Family>(skb: Skb, entry: &CachedFlow<F::Addr>) -> bool {
    let Some(headers) = skb.at::<Headers<F>>(ETH) else { return false };
    F::set_addrs(&mut headers.ip, &entry.to.addrs, entry.difference);
    headers.ports = entry.to.ports;
    if F::V6 {
        skb.add_to_sum(entry.difference);
    }
    let (check, flags) = if entry.proto == TCP { (16, 0) } else { (6, BPF_F_MARK_MANGLED_0) };
    let (check, old, new) = (ETH + size_of::<F::Header>() as u32 + check, word(entry.from.ports), word(entry.to.ports));
    skb.replace_checksum(check, 0, entry.difference, BPF_F_PSEUDO_HDR | flags)
        && (old == new || skb.replace_checksum(check, old, new, flags | 4))
}

#[inline(always)]
fn begin<F: FamilyMaps>(is_steady: bool) -> Option<&'static mut Decision<F::Addr>> {
    // SAFETY: this CPU's scratch space, which no walk uses yet.
    let decision = unsafe { &mut (*F::packet()?).decision };
    (decision.is_steady, decision.exit, decision.tracked, decision.backend_id) = (is_steady, Exit::OTHER, 0, 0);
    Some(decision)
}

#[inline(always)]
fn set_of<F: FamilyMaps>(hash: u32) -> Option<&'static mut CacheSet<F::Addr>> {
    let index = (u64::from(hash) * u64::from(FLOW_CACHE_SETS.load())) >> 32;
    // SAFETY: this CPU's, and programs of one CPU do not interrupt each other.
    F::flow_cache().get_ptr_mut(index as u32).map(|set| unsafe { &mut *set })
}

#[inline(always)]
fn way_of(skb: Skb, words: &[u32; CACHE_WAYS], is_wanted: impl Fn(u32) -> bool) -> Option<usize> {
    words.iter().position(|word| is_wanted(*word)).map(|way| skb.forget(way as u32) as usize % CACHE_WAYS)
}

#[inline(always)]
fn word([sport, dport]: [u16; 2]) -> u32 {
    u32::from(sport) | u32::from(dport) << 16
}

#[inline(always)]
fn count(is_hit: bool) {
    // SAFETY: as in `set_of`.
    if let Some(counts) = CACHE_COUNTS.get_ptr_mut(0).map(|counts| unsafe { &mut *counts }) {
        *if is_hit { &mut counts.hits } else { &mut counts.misses } += 1;
    }
}
