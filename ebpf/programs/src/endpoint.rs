//! The row of a local pod, while the kernel may give its memory to another pod's row: see `maps`.

use crate::{family::Family, family_maps::FamilyMaps, maps::IFACES, skb::Skb};
use core::ptr::{NonNull, read_volatile};
use ebpf_abi::{Endpoint, EndpointFlags};

/// Every method reads anew, in the order of the calls. What they have returned is true of the pod that was looked up if
/// [`Self::is_at`] or [`Self::has`] confirms that afterwards.
#[derive(Clone, Copy)]
pub struct Row(NonNull<Endpoint>);

macro_rules! fields {
    ($($name:ident: $ty:ty),*) => {$(
        #[inline(always)]
        pub fn $name(self) -> $ty {
            // SAFETY: the memory belongs to the map while the program runs, and any bytes are a value.
            unsafe { read_volatile(&raw const (*self.0.as_ptr()).$name) }
        }
    )*};
}

impl Row {
    fields!(ifindex: u32, identity: u32, id: u16, flags: u16, macs: [u32; 3]);

    /// The pod behind the packet's device.
    #[inline(always)]
    pub fn of_device(skb: Skb) -> Option<Self> {
        NonNull::new(IFACES.get_ptr_mut(skb.ifindex())?).map(Self)
    }

    #[inline(always)]
    pub fn of_address<F: FamilyMaps>(addr: F::Addr) -> Option<Self> {
        NonNull::new(F::endpoints().get_ptr_mut(addr)?).map(Self)
    }

    #[inline(always)]
    pub fn is_locked_down(self) -> bool {
        self.flags() & EndpointFlags::LOCKDOWN != 0
    }

    #[inline(always)]
    pub fn address<F: Family>(self) -> F::Addr {
        F::own(self.whole())
    }

    /// Gives a frame the MAC addresses with which it enters the pod.
    #[inline(always)]
    pub fn write_macs(self, skb: Skb) -> bool {
        skb.store_near(0, &self.whole().macs)
    }

    /// Whether it is the row of the packet's device.
    #[inline(always)]
    pub fn is_at(self, skb: Skb) -> bool {
        after_all_reads();
        self.ifindex() == skb.ifindex()
    }

    #[inline(always)]
    pub fn has<F: Family>(self, addr: F::Addr) -> bool {
        after_all_reads();
        F::equal(self.address::<F>(), addr)
    }

    /// Whether it has what was read of it before.
    #[inline(always)]
    pub fn still_leads_to(self, id: u16, ifindex: u32, [first, second, third]: [u32; 3]) -> bool {
        after_all_reads();
        let now = self.macs();
        // Differing bits, so that the verifier has one branch.
        let of_macs = (now[0] ^ first) | (now[1] ^ second) | (now[2] ^ third);
        let of_device = u32::from(self.id() ^ id) | (self.ifindex() ^ ifindex);
        of_macs | of_device == 0
    }

    #[inline(always)]
    fn whole(self) -> &'static Endpoint {
        // SAFETY: as for the fields; callers read at once.
        unsafe { self.0.as_ref() }
    }
}

/// Keeps the compiler from moving a read of a row across this place.
#[inline(always)]
fn after_all_reads() {
    // SAFETY: a jump to the next instruction, which the kernel removes.
    unsafe { core::arch::asm!("goto +0", options(nostack)) };
}
