//! Selects a backend for a new flow: the client's last one under session affinity, else any.

use crate::{
    clock,
    family_maps::FamilyMaps,
    maps::{AFFINITY, AFFINITY_MATCH},
};
use aya_ebpf::helpers::generated::bpf_get_prandom_u32;
use ebpf_abi::{AffinityEntry, AffinityKey, AffinityMatch, ServiceEntry, ServiceKey};

#[inline(always)]
pub fn random() -> u32 {
    // SAFETY: no arguments.
    unsafe { bpf_get_prandom_u32() }
}

/// The id of a backend of the frontend at `key`; 0 for none. `draw` decides among the slots.
#[inline(never)]
pub fn backend<F: FamilyMaps>(
    key: &mut ServiceKey<F::Addr>,
    service: &ServiceEntry,
    client: &F::Addr,
    draw: u32,
) -> u32 {
    let Some(slot) = draw.checked_rem(u32::from(service.count)) else { return 0 };
    key.slot = slot as u16 + 1;
    // SAFETY: the value is read at once.
    let Some(drawn) = (unsafe { F::services().get(&*key) }).map(|slot| slot.backend_id) else { return 0 };
    let Some(secs) = service.affinity_secs() else { return drawn };
    let client = AffinityKey { client: F::widen(*client), rev_nat: service.rev_nat, pad: 0 };
    let now = clock::now();
    if let Some(last) = AFFINITY.get_ptr_mut(&client) {
        // SAFETY: a live map value.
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
