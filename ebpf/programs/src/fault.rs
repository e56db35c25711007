//! Why a packet is not forwarded, and where in the source that was decided.

use crate::skb::Skb;
use aya_ebpf::Global;
use ebpf_abi::{Reason, SourceFile};

/// Reason, file and line in one register, so that an error path costs only one constant load.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Fault(u32);

impl Fault {
    /// No drop: the packet is a ping that the hook answers.
    pub const ANSWER: Self = Self(1);
    /// No drop: the packet is a fragment that waits for the first one.
    pub const WAIT: Self = Self(2);
    /// No drop: the packet is the first fragment, for which others wait.
    pub const RELEASE: Self = Self(3);
    /// A drop that has been counted and reported.
    pub const REPORTED: Self = Self(4);
    /// No drop: the packet is for a proxy. The bits of a file make it unlike what else may be in a packet's note.
    const TO_PROXY: u32 = 0x7605;
    const UNTRACKED: u32 = 1 << 8;
    const NONE: u32 = 6;
    const REFUSED: u32 = 1 << 15;

    #[inline(always)]
    pub const fn new(reason: Reason, file: SourceFile, line: u32) -> Self {
        Self(reason.0 as u32 | (file as u32) << 8 | (line & 0xffff) << 16)
    }

    /// No drop: the packet is for the listener of a policy row, or with the port 0 for the proxy's socket that has its tuple.
    #[inline(always)]
    pub fn to_proxy(port: u16, is_tracked: bool) -> Self {
        Self(Self::TO_PROXY | u32::from(port) << 16 | u32::from(!is_tracked) * Self::UNTRACKED)
    }

    #[inline(always)]
    pub const fn is_to_proxy(self) -> bool {
        self.code() == Self::TO_PROXY as u8
    }

    /// What [`Self::to_proxy`] was given, from the note of a packet.
    #[inline(always)]
    pub fn proxy_of(note: u32) -> Option<(u16, bool)> {
        (note & 0xffff & !Self::UNTRACKED == Self::TO_PROXY)
            .then_some(((note >> 16) as u16, note & Self::UNTRACKED == 0))
    }

    /// A result as the number that a global function returns.
    #[inline(always)]
    pub fn into_result(result: Result<(), Self>) -> u32 {
        result.map_or_else(|fault| fault.0, |()| Self::NONE)
    }

    #[inline(always)]
    pub fn from_result(number: u32) -> Result<(), Self> {
        if number == Self::NONE { Ok(()) } else { Err(Self(number)) }
    }

    /// The same drop, of which the sender is told if the switch is on.
    #[inline(always)]
    pub fn refused(self, switch: &Global<u8>) -> Self {
        if switch.load() == 0 { self } else { self.answered() }
    }

    /// The same drop, of which the sender is told.
    #[inline(always)]
    pub fn answered(self) -> Self {
        Self(self.0 | Self::REFUSED)
    }

    #[inline(always)]
    pub const fn is_refused(self) -> bool {
        self.0 & Self::REFUSED != 0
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
        ((self.0 & !Self::REFUSED) >> 8) as u8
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
