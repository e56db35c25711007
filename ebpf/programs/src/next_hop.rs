//! Asks the kernel's routes, rules included, for a packet's device and next hop.

use crate::{family::Family, skb::Skb};
use aya_ebpf::{
    bindings::BPF_FIB_LOOKUP_DIRECT,
    helpers::generated::{bpf_fib_lookup, bpf_redirect_neigh},
};
use core::ffi::c_void;
use ebpf_abi::Addr6;

/// As the device by which a packet came, it makes rules apply as to the node's own packets.
pub const LOOPBACK_DEVICE: u32 = 1;

/// `struct bpf_fib_lookup`, without its unions. The kernel writes its answer over the question.
#[repr(C)]
#[derive(Default)]
pub struct NextHop {
    family: u8,
    pub proto: u8,
    pub ports: [u16; 2],
    pub len: u16,
    pub ifindex: u32,
    class: u32,
    source: Addr6,
    destination: Addr6,
    vlan: u32,
    source_mac: [u16; 3],
    pub destination_mac: [u16; 3],
}

#[derive(Clone, Copy, PartialEq)]
pub enum Found {
    Nothing,
    /// The device and the next hop, but not its MAC address.
    Route,
    Neighbour,
}

impl NextHop {
    /// The question for a packet that came by the device `ifindex`.
    #[inline(always)]
    pub fn between<F: Family>(source: &F::Addr, destination: &F::Addr, ifindex: u32) -> Self {
        let place = |addr: &F::Addr| if F::V6 { F::widen(*addr) } else { [F::widen(*addr)[3], 0, 0, 0] };
        // AF_INET6 and AF_INET.
        let family = if F::V6 { 10 } else { 2 };
        Self { family, ifindex, source: place(source), destination: place(destination), ..Self::default() }
    }

    /// Finds nothing for a packet that is too large for the device.
    #[inline(always)]
    pub fn look_up(&mut self, context: *mut c_void) -> Found {
        self.ask(context, 0)
    }

    /// The same without the routing rules.
    #[inline(always)]
    pub fn look_up_in_main_table(&mut self, context: *mut c_void) -> Found {
        self.ask(context, BPF_FIB_LOOKUP_DIRECT)
    }

    #[inline(always)]
    fn ask(&mut self, context: *mut c_void, flags: u32) -> Found {
        // SAFETY: the structure has the kernel's layout, and the size is its own.
        match unsafe { bpf_fib_lookup(context, (&raw mut *self).cast(), size_of::<Self>() as i32, flags) } {
            0 => Found::Neighbour,
            // BPF_FIB_LKUP_RET_NO_NEIGH
            7 => Found::Route,
            _ => Found::Nothing,
        }
    }

    /// The addresses of an Ethernet header.
    #[inline(always)]
    pub fn macs(&self) -> [u16; 6] {
        let (to, from) = (self.destination_mac, self.source_mac);
        [to[0], to[1], to[2], from[0], from[1], from[2]]
    }

    /// Prepares the redirect to what was found. The programs at that device see the packet.
    #[inline(always)]
    pub fn redirect(&self, skb: Skb) -> bool {
        let [a, b, c, d] = self.destination;
        // `struct bpf_redir_neigh`.
        let mut hop = [u32::from(self.family), a, b, c, d];
        // SAFETY: the size is the structure's.
        skb.frame()
            && unsafe { bpf_redirect_neigh(self.ifindex, (&raw mut hop).cast(), size_of_val(&hop) as i32, 0) } as i32
                == crate::skb::ACT_REDIRECT
    }
}
