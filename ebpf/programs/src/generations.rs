//! Reads and increments the counters that make cached decisions stale.

use crate::{family_maps::FamilyMaps, globals::FLOW_CACHE_SETS, maps::GENERATIONS, packet::Packet};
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
        increment(packet);
    }
}

/// It needs no lock: if two CPUs read the same number, both have made their changes. Not inlined, because the callers need their stack.
#[inline(never)]
fn increment<F: FamilyMaps>(packet: &mut Packet<F>) {
    packet.decision.is_steady = false;
    if let Some(counters) = Counters::get() {
        let generation = Generation::of_key(&packet.key);
        // SAFETY: as in `Counters::read`.
        unsafe { counters.place(generation).write_volatile(counters.read(generation).wrapping_add(1)) };
    }
}
