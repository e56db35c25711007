//! Flows that the node translates: from outside to a service, and from pods to the outside.
#![expect(unsafe_code, reason = "Plain is an unsafe trait")]

use crate::{Addr4, Addr6, CtKey, layout};

/// One direction of a translated flow.
///
/// Its key is a packet's tuple. With scope IN the packet enters the node and gets another destination; with scope OUT it
/// leaves and gets another source. The other direction is the entry whose key is `to` reversed, with the other scope.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NatEntry<A> {
    /// [`Self::target`], with [`Self::acknowledged`] in the field `rev_nat`.
    pub to: CtKey<A>,
    /// Conntrack tick at which the entry expires.
    pub lifetime: u32,
    /// The chosen backend; 0 if the flow's source is translated.
    pub backend_id: u32,
    /// [`crate::CtFlags`].
    pub flags: u16,
    /// 1 in the direction of replies.
    pub reply: u8,
    pub pad: u8,
}
layout!(NatEntry<Addr4>, 28, 4);
layout!(NatEntry<Addr6>, 52, 4);

impl<A: Copy> NatEntry<A> {
    /// The tuple that the packet gets.
    #[inline(always)]
    #[must_use]
    pub const fn target(&self) -> CtKey<A> {
        CtKey { rev_nat: 0, ..self.to }
    }

    /// As [`crate::CtEntry::acknowledged`], for this entry's direction.
    #[inline(always)]
    #[must_use]
    pub const fn acknowledged(&self) -> u16 {
        self.to.rev_nat
    }

    #[inline(always)]
    pub const fn set_acknowledged(&mut self, upper_half: u16) {
        if self.to.rev_nat != upper_half {
            self.to.rev_nat = upper_half;
        }
    }
}

/// A socket of the node, and a backend that it was given in place of a frontend.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SocketKey {
    pub cookie: u64,
    /// IPv4 addresses are mapped into IPv6.
    pub addr: Addr6,
    pub port: u16,
    pub pad: [u16; 3],
}
layout!(SocketKey, 32, 8);
