//! Why a packet is dropped, and where in the source that was decided.

use crate::skb::Skb;
use ebpf_abi::{Reason, SourceFile};

/// Reason, file and line in one register, so that an error path costs only one constant load.
#[derive(Clone, Copy)]
pub struct Fault(u32);

impl Fault {
    #[inline(always)]
    pub const fn new(reason: Reason, file: SourceFile, line: u32) -> Self {
        Self(reason.0 as u32 | (file as u32) << 8 | (line & 0xffff) << 16)
    }

    /// The same fault, but the verifier no longer knows it: see [`Skb::forget`].
    #[inline(always)]
    pub fn forget(self, skb: Skb) -> Self {
        Self(skb.forget(self.0))
    }

    #[inline(always)]
    pub const fn code(self) -> u8 {
        self.0 as u8
    }

    #[inline(always)]
    pub const fn file(self) -> u8 {
        (self.0 >> 8) as u8
    }

    #[inline(always)]
    pub const fn line(self) -> u16 {
        (self.0 >> 16) as u16
    }
}

/// A fault raised here. The file has a constant `FILE`.
macro_rules! fault {
    ($reason:ident) => {
        $crate::fault::Fault::new(ebpf_abi::Reason::$reason, FILE, line!())
    };
}
pub(crate) use fault;
