//! Counters that tell whether a cached decision is still valid.
//!
//! Whoever changes a map increments the counter of what the row is about. A decision has the sum of its counters, and is stale
//! when that differs. Things share counters by a hash, which can only cause needless misses.

use crate::{Addr6, CtKey};

/// The only value of the map `generations`.
#[repr(C)]
pub struct Generations(pub [u32; Generation::COUNT]);

/// The index of a counter. Programs of two versions may run at once, so other hashes need another version of the pin.
#[repr(transparent)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Generation(u16);

impl Generation {
    /// The second half is for flows, which change far more often than the rest.
    pub const COUNT: usize = 1 << 15;
    const HALF: u64 = Self::COUNT as u64 / 2;

    /// User space increments it before and after any others. While it is the same, a program need not read those.
    pub const CHANGES: Self = Self(0);
    /// Every decision depends on it.
    pub const EVERYTHING: Self = Self(1);

    #[inline(always)]
    #[must_use]
    pub fn of_address(addr: impl Fold) -> Self {
        Self::of(0, addr.fold())
    }

    /// The policy set of an identity, and the rows that name it.
    #[inline(always)]
    #[must_use]
    pub const fn of_identity(identity: u32) -> Self {
        Self::of(1, identity)
    }

    #[inline(always)]
    #[must_use]
    pub const fn of_backend(id: u32) -> Self {
        Self::of(2, id)
    }

    #[inline(always)]
    #[must_use]
    pub const fn of_frontend(rev_nat: u16) -> Self {
        Self::of(3, rev_nat as u32)
    }

    /// The conntrack and NAT entries of a tuple, in either direction and any scope.
    #[inline(always)]
    #[must_use]
    pub fn of_flow<A: Fold>([source, destination]: [A; 2], [sport, dport]: [u16; 2]) -> Self {
        let hash = mix(u32::from(sport) + u32::from(dport), source.fold().wrapping_add(destination.fold()));
        Self((Self::HALF + ((u64::from(hash) * Self::HALF) >> 32)) as u16)
    }

    #[inline(always)]
    #[must_use]
    pub fn of_key<A: Fold>(key: &CtKey<A>) -> Self {
        Self::of_flow([key.saddr, key.daddr], [key.sport, key.dport])
    }

    #[inline(always)]
    #[must_use]
    pub const fn index(self) -> usize {
        self.0 as usize % Self::COUNT
    }

    #[inline(always)]
    const fn of(kind: u32, number: u32) -> Self {
        Self((2 + ((mix(kind, number) as u64 * (Self::HALF - 2)) >> 32)) as u16)
    }
}

/// An address as one word.
pub trait Fold: Copy {
    fn fold(self) -> u32;
}

impl Fold for u32 {
    #[inline(always)]
    fn fold(self) -> u32 {
        self
    }
}

impl Fold for Addr6 {
    #[inline(always)]
    fn fold(self) -> u32 {
        mix(self[0] ^ self[2], self[1] ^ self[3].swap_bytes())
    }
}

/// A multiplicative hash of two words. Its upper bits are the best.
#[inline(always)]
#[must_use]
pub const fn mix(one: u32, other: u32) -> u32 {
    (((one as u64) << 32 | other as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) as u32
}
