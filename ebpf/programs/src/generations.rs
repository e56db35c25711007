//! Reads and increments the counters that make cached decisions stale.

use crate::{
    family::{V4, V6},
    family_maps::FamilyMaps,
    globals::FLOW_CACHE_SETS,
    maps::GENERATIONS,
    packet::Packet,
    subprogram::expose,
};
use core::ptr::NonNull;
use ebpf_abi::{Generation, Generations};

#[derive(Clone, Copy)]
pub struct Counters(NonNull<Generations>);

impl Counters {
    #[inline(always)]
    pub fn get() -> Option<Self> {
        NonNull::new(GENERATIONS.get_ptr_mut(0)?).map(Self)
    }

    #[inline(always)]
    pub fn read(self, generation: Generation) -> u32 {
        // SAFETY: a word of the map's only value.
        unsafe { self.place(generation).read_volatile() }
    }

    #[inline(always)]
    pub fn sum<const N: usize>(self, generations: &[Generation; N]) -> u32 {
        generations.iter().fold(0, |sum, generation| sum.wrapping_add(self.read(*generation)))
    }

    #[inline(always)]
    fn place(self, generation: Generation) -> *mut u32 {
        // SAFETY: the value lives as long as the program.
        unsafe { &raw mut (*self.0.as_ptr()).0[generation.index()] }
    }
}

/// Call it after a change of the conntrack or NAT entry with [`Packet::key`].
#[inline(always)]
pub fn note_changed<F: FamilyMaps>(packet: &mut Packet<F>) {
    if FLOW_CACHE_SETS.load() != 0 {
        packet.decision.is_steady = false;
        expose(packet);
        if F::V6 {
            increment6()
        } else {
            increment4()
        };
        expose(packet);
    }
}

// Global, as those of `subprogram`. They take no context, so XDP can call them too.
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn increment4() -> u32 {
    increment::<V4>().is_some().into()
}

#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn increment6() -> u32 {
    increment::<V6>().is_some().into()
}

/// It needs no lock: if two CPUs read the same number, both have made their changes.
#[inline(always)]
fn increment<F: FamilyMaps>() -> Option<()> {
    let counters = Counters::get()?;
    // SAFETY: this CPU's scratch space, which the caller has exposed.
    let generation = Generation::of_key(unsafe { &(*F::packet()?).key });
    // SAFETY: as in `Counters::read`.
    unsafe { counters.place(generation).write_volatile(counters.read(generation).wrapping_add(1)) };
    Some(())
}
