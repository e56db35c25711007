//! Selects a backend for a new flow: the client's last one under session affinity, else by Maglev or at random.

use crate::{
    clock,
    family_maps::FamilyMaps,
    globals::MAGLEV_SIZE,
    maps::{AFFINITY, AFFINITY_MATCH, MAGLEV},
};
use aya_ebpf::helpers::generated::bpf_get_prandom_u32;
use ebpf_abi::{
    AffinityEntry, AffinityKey, AffinityMatch, CtKey, MaglevKey, MaglevPart, ServiceEntry, ServiceFlags, ServiceKey,
};

#[inline(always)]
pub fn random() -> u32 {
    // SAFETY: no arguments.
    unsafe { bpf_get_prandom_u32() }
}

/// The same number for a flow on every node, and in every version. The destination is left out, because node ports have
/// another one on each node.
#[inline(always)]
pub fn hash<F: FamilyMaps>(flow: &CtKey<F::Addr>, with_port: bool) -> u32 {
    let mix = |hash: u64, word: u32| (hash ^ hash >> 32 ^ u64::from(word)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let [a, b, c, d] = F::widen(flow.saddr);
    (mix(mix(mix(mix(mix(0, if with_port { flow.sport.into() } else { 0 }), a), b), c), d) >> 32) as u32
}

/// The id of a backend of the frontend at `key`; 0 for none. `draw` decides among the slots.
#[inline(never)]
pub fn backend<F: FamilyMaps>(
    key: &mut ServiceKey<F::Addr>,
    service: &ServiceEntry,
    client: &F::Addr,
    draw: u32,
) -> u32 {
    let Some(drawn) = by_draw::<F>(key, service, draw) else { return 0 };
    let Some(secs) = service.affinity_secs() else { return drawn };
    let client = AffinityKey { client: F::widen(*client), rev_nat: service.rev_nat, pad: 0 };
    let now = clock::now();
    if let Some(last) = AFFINITY.get_ptr_mut(&client) {
        // SAFETY: a map value, see `maps`.
        let last = unsafe { &mut *last };
        let member = AffinityMatch { backend_id: last.backend_id, rev_nat: service.rev_nat, scope: key.scope, pad: 0 };
        if now <= last.last_used + clock::ticks(secs) && AFFINITY_MATCH.get_ptr(&member).is_some() {
            last.last_used = now;
            return last.backend_id;
        }
    }
    // If this fails, the connection is served all the same.
    let _ = AFFINITY.insert(&client, &AffinityEntry { backend_id: drawn, last_used: now }, 0);
    drawn
}

/// The same without session affinity.
#[inline(always)]
pub fn by_draw<F: FamilyMaps>(key: &mut ServiceKey<F::Addr>, service: &ServiceEntry, draw: u32) -> Option<u32> {
    by_maglev(service, draw).or_else(|| by_slot::<F>(key, service, draw))
}

#[inline(always)]
fn by_slot<F: FamilyMaps>(key: &mut ServiceKey<F::Addr>, service: &ServiceEntry, draw: u32) -> Option<u32> {
    key.slot = draw.checked_rem(service.count.into())? as u16 + 1;
    // SAFETY: the value is read at once.
    unsafe { F::services().get(&*key) }.map(|slot| slot.backend_id)
}

#[inline(always)]
fn by_maglev(service: &ServiceEntry, hash: u32) -> Option<u32> {
    if service.flags & ServiceFlags::MAGLEV == 0 {
        return None;
    }
    let at = hash.checked_rem(MAGLEV_SIZE.load())? as usize;
    // SAFETY: as in `by_slot`.
    let part = unsafe { MAGLEV.get(MaglevKey { rev_nat: service.rev_nat, part: (at / MaglevPart::LEN) as u16 }) }?;
    // After a restart with larger tables, this may still be the end of a smaller one.
    Some(part.0[at % MaglevPart::LEN]).filter(|id| *id != 0)
}
