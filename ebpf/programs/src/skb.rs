//! The kernel's packet buffer, with checked access to its fields and data.

use crate::{
    family::ETH,
    globals::{LINK_HEADER, MARKS_IDENTITY},
};
use aya_ebpf::{
    bindings::{__sk_buff, BPF_F_RECOMPUTE_CSUM},
    helpers::generated::{
        bpf_csum_update, bpf_l4_csum_replace, bpf_skb_adjust_room, bpf_skb_change_head, bpf_skb_change_tail,
        bpf_skb_change_type, bpf_skb_load_bytes, bpf_skb_pull_data, bpf_skb_store_bytes,
    },
};
use core::{
    ffi::c_void,
    mem::{MaybeUninit, size_of},
    ptr::{read_volatile, write_volatile},
};
use ebpf_abi::{Addr6, Mark};

pub const ACT_OK: i32 = 0;
/// Also for a packet that is consumed but not lost: tcx does not know clsact's "stolen".
pub const ACT_SHOT: i32 = 2;
/// What the helpers that redirect return.
pub const ACT_REDIRECT: i32 = 7;
/// The device's next program decides. Without one, the packet passes.
pub const ACT_NEXT: i32 = -1;

/// The offset of the IP header.
#[inline(always)]
pub fn l3() -> u32 {
    LINK_HEADER.load()
}

/// The side of its device at which a program runs.
#[derive(Clone, Copy)]
pub enum Attached {
    Egress = 0,
    Ingress = 1,
}

#[derive(Clone, Copy)]
#[repr(transparent)]
pub struct Skb(pub *mut __sk_buff);

/// Field accesses are volatile, because the compiler would merge adjacent ones into one wide access,
/// which the verifier rejects for this structure.
macro_rules! fields {
    ($($name:ident),*) => {$(
        #[inline(always)]
        pub fn $name(self) -> u32 {
            // SAFETY: the kernel passes a valid context; the verifier checks offset and size.
            unsafe { read_volatile(&raw const (*self.0).$name) }
        }
    )*};
}

impl Skb {
    fields!(len, protocol, ifindex, ingress_ifindex, mark, vlan_present, vlan_tci, pkt_type, gso_size, gso_segs);

    /// Whether the frame is for another device. A tag with the number 0 has only a priority, and the stack ignores it.
    #[inline(always)]
    pub fn is_of_vlan(self) -> bool {
        self.vlan_present() != 0 && self.vlan_tci() & 0xfff != 0
    }

    /// EtherType in host order.
    #[inline(always)]
    pub fn ethertype(self) -> u16 {
        u16::from_be(self.protocol() as u16)
    }

    /// Lets the mark carry the sender's identity through the host's stack.
    #[inline(always)]
    pub fn mark_identity(self, identity: u32) {
        if MARKS_IDENTITY.load() != 0 {
            self.set_mark(Mark::identity(identity));
        }
    }

    #[inline(always)]
    pub fn set_mark(self, mark: Mark) {
        // SAFETY: as for the reads; mark is writable.
        unsafe { write_volatile(&raw mut (*self.0).mark, mark.0) }
    }

    #[inline(always)]
    pub fn marked_identity(self) -> Option<u32> {
        if MARKS_IDENTITY.load() != 0 { Mark(self.mark()).to_identity() } else { None }
    }

    /// A number that stays with the packet while it is redirected. The stack overwrites it.
    #[inline(always)]
    pub fn note(self) -> u32 {
        // SAFETY: as for the fields.
        unsafe { read_volatile(&raw const (*self.0).cb[4]) }
    }

    #[inline(always)]
    pub fn set_note(self, note: u32) {
        // SAFETY: as for the mark.
        unsafe { write_volatile(&raw mut (*self.0).cb[4], note) }
    }

    /// Before Linux 5.17 a veth records its queue, and then all pods share one transmit queue of the network card.
    #[inline(always)]
    pub fn clear_queue(self) {
        // SAFETY: as for the mark.
        unsafe { write_volatile(&raw mut (*self.0).queue_mapping, 0) }
    }

    /// The address that the sending socket is connected to. One of IPv4 is in the last word.
    #[inline(always)]
    pub fn peer_of_socket(self, is_ipv6: bool) -> Option<Addr6> {
        // SAFETY: as for the fields. Every socket has these, and the pointer is tested first.
        unsafe {
            let socket = read_volatile(&raw const (*self.0).__bindgen_anon_2.sk);
            if socket.is_null() {
                return None;
            }
            let word = |index: usize| read_volatile(&raw const (*socket).dst_ip6[index]);
            let ipv4 = || read_volatile(&raw const (*socket).dst_ip4);
            Some(if is_ipv6 { [word(0), word(1), word(2), word(3)] } else { [0, 0, 0, ipv4()] })
        }
    }

    /// Reads `T` at `offset`; `None` when the packet is shorter. `T` must be plain integers, and
    /// `offset` must have a bound that the verifier knows. Reads the packet directly: a helper call costs several map
    /// lookups on kernels with mitigations. The rare packet in pieces is pulled together first, which
    /// makes what was read writable in place too.
    #[inline(always)]
    pub fn load<T: Copy>(self, offset: u32) -> Option<T> {
        let place = self.whole::<T>(offset)?;
        // SAFETY: inside the packet, see `near`. Its alignment is the frame's; every machine we run on
        // reads unaligned words, and told so the compiler would read byte by byte.
        Some(unsafe { place.read() })
    }

    /// As [`Self::load`], straight to where the value is to be; false when the packet is shorter. `T` is made of whole
    /// 32-bit words.
    #[inline(always)]
    pub fn load_words<T: Copy>(self, offset: u32, to: &mut T) -> bool {
        const { assert!(size_of::<T>() % 4 == 0 && align_of::<T>() == 4) };
        let Some(place) = self.whole::<T>(offset) else { return false };
        // SAFETY: as in `load`; both ends are as long as `T`.
        unsafe {
            core::ptr::copy_nonoverlapping(place.cast::<u32>(), (&raw mut *to).cast::<u32>(), size_of::<T>() / 4)
        };
        true
    }

    /// The integers at `offset`, in place. The verifier refuses their use after a helper that may move the packet.
    #[inline(always)]
    pub fn at<T>(self, offset: u32) -> Option<&'static mut T> {
        // SAFETY: as in `load`.
        self.near::<T>(offset).map(|place| unsafe { &mut *place })
    }

    /// Makes so many bytes available to [`Self::at`], or all of a shorter packet.
    #[inline(always)]
    pub fn pull(self, bytes: u32) {
        // SAFETY: as for the fields; the helper checks the length.
        unsafe {
            let (data, end) = (read_volatile(&raw const (*self.0).data), read_volatile(&raw const (*self.0).data_end));
            let wanted = self.len().min(bytes);
            if u64::from(end).wrapping_sub(data.into()) < wanted.into() {
                bpf_skb_pull_data(self.0, wanted);
            }
        }
    }

    /// Pointer to `T` at `offset`, after making a fragmented buffer linear.
    #[inline(always)]
    fn whole<T>(self, offset: u32) -> Option<*mut T> {
        match self.near::<T>(offset) {
            Some(place) => Some(place),
            None => {
                // SAFETY: the helper checks the length; pointers into the packet are taken anew after it.
                unsafe { bpf_skb_pull_data(self.0, offset + size_of::<T>() as u32) };
                self.near::<T>(offset)
            }
        }
    }

    /// Pointer to `T` at `offset`, if the linear part of the buffer contains it.
    #[inline(always)]
    fn near<T>(self, offset: u32) -> Option<*mut T> {
        // SAFETY: as for the fields.
        let (data, end) =
            unsafe { (read_volatile(&raw const (*self.0).data), read_volatile(&raw const (*self.0).data_end)) };
        // The verifier requires that the variable part is added first, and then the length as a constant.
        let start = opaque(u64::from(data) + u64::from(offset));
        let after = opaque(start + size_of::<T>() as u64);
        if after <= u64::from(end) { Some((after - size_of::<T>() as u64) as *mut T) } else { None }
    }

    /// As [`Self::load`], for any offset and for packets in pieces.
    #[inline(always)]
    pub fn load_far<T: Copy>(self, offset: u32) -> Option<T> {
        let mut value = MaybeUninit::<T>::uninit();
        // SAFETY: the buffer is as long as the constant size passed along with it.
        let err = unsafe {
            bpf_skb_load_bytes(
                self.0 as *const c_void,
                offset,
                value.as_mut_ptr() as *mut c_void,
                size_of::<T>() as u32,
            )
        };
        // SAFETY: on success the helper wrote every byte, and T is integers only.
        if err == 0 { Some(unsafe { value.assume_init() }) } else { None }
    }

    /// Writes `value` at `offset`, which [`Self::load`] has read; checksums are the caller's.
    #[inline(always)]
    pub fn store_near<T: Copy>(self, offset: u32, value: &T) -> bool {
        match self.near::<T>(offset) {
            Some(place) => {
                // SAFETY: as in `load`.
                unsafe { place.write(*value) };
                true
            }
            None => false,
        }
    }

    /// As [`Self::store_near`], for any offset.
    #[inline(always)]
    pub fn store<T>(self, offset: u32, value: &T) -> bool {
        // SAFETY: the source is as long as the constant size passed along with it.
        unsafe {
            bpf_skb_store_bytes(self.0, offset, core::ptr::from_ref(value) as *const c_void, size_of::<T>() as u32, 0)
                == 0
        }
    }

    /// As [`Self::store`], and corrects the sum that a network card may have supplied.
    #[inline(always)]
    pub fn store_summed<T>(self, offset: u32, value: &T) -> bool {
        let (from, size) = (core::ptr::from_ref(value).cast(), size_of::<T>() as u32);
        // SAFETY: as in `store`.
        unsafe { bpf_skb_store_bytes(self.0, offset, from, size, BPF_F_RECOMPUTE_CSUM.into()) == 0 }
    }

    /// Adds to the sum that a network card may have supplied (`CHECKSUM_COMPLETE`).
    #[inline(always)]
    pub fn add_to_sum(self, difference: u32) {
        // SAFETY: plain numbers.
        unsafe { bpf_csum_update(self.0, difference) };
    }

    /// Corrects the checksum at `offset`. `flags` has the size of the changed field; without one, `new` is a difference.
    #[inline(always)]
    pub fn replace_checksum(self, offset: u32, old: u32, new: u32, flags: u32) -> bool {
        // SAFETY: the helper checks the offset.
        unsafe { bpf_l4_csum_replace(self.0, offset, old.into(), new.into(), flags.into()) == 0 }
    }

    /// Inserts zeros behind the fixed IP header.
    #[inline(always)]
    pub fn insert_after_ip_header(self, len: u32) -> bool {
        // SAFETY: the helper checks the length; 0 is BPF_ADJ_ROOM_NET.
        unsafe { bpf_skb_adjust_room(self.0, len as i32, 0, 0) == 0 }
    }

    /// Inserts or removes bytes behind the Ethernet header.
    #[inline(always)]
    pub fn adjust_before_ip_header(self, len: i32, flags: u64) -> bool {
        // SAFETY: the helper checks the length; 1 is BPF_ADJ_ROOM_MAC.
        unsafe { bpf_skb_adjust_room(self.0, len, 1, flags) == 0 }
    }

    /// Gives the packet an Ethernet header if it has none, as other devices need it. Call it last: all offsets change.
    #[inline(always)]
    pub fn frame(self) -> bool {
        // SAFETY: the helper checks the length, and fills the room with zeros.
        l3() != 0
            || (unsafe { bpf_skb_change_head(self.0, ETH, 0) } == 0 && self.store(ETH - 2, &(self.protocol() as u16)))
    }

    /// Cuts or extends the frame at its end.
    #[inline(always)]
    pub fn resize(self, len: u32) -> bool {
        // SAFETY: the helper checks the length.
        unsafe { bpf_skb_change_tail(self.0, len, 0) == 0 }
    }

    /// Returns the same number, but the verifier no longer knows its value. It tracks every known value through
    /// the rest of the program. Where branches meet again, hiding the value that distinguished them lets it
    /// verify the rest once instead of once per branch. Two reads of one field cost about 1 ns.
    #[inline(always)]
    pub fn forget(self, value: u32) -> u32 {
        value.wrapping_add(self.len().wrapping_sub(self.len()))
    }

    /// Makes the stack accept the packet as addressed to this host, whatever its destination MAC address.
    #[inline(always)]
    pub fn set_to_host(self) {
        // SAFETY: 0 is PACKET_HOST; the helper only writes pkt_type.
        unsafe { bpf_skb_change_type(self.0, 0) };
    }

    /// Whether the frame is addressed to this very device.
    #[inline(always)]
    pub fn is_for_device(self) -> bool {
        self.pkt_type() | self.vlan_present() == 0
    }
}

/// What code needs of a packet's buffer if it runs in XDP too.
pub trait Buffer: Copy {
    /// As [`Skb::forget`].
    fn forget(self, value: u32) -> u32;
}

impl Buffer for Skb {
    #[inline(always)]
    fn forget(self, value: u32) -> u32 {
        Skb::forget(self, value)
    }
}

/// Hides a value's bounds from the compiler, which would otherwise delete the checks that the
/// verifier requires. It must be a real instruction, because line info cannot point to an empty one.
#[inline(always)]
pub fn opaque(mut value: u64) -> u64 {
    // SAFETY: adds zero to a register.
    unsafe { core::arch::asm!("{0} += 0", inout(reg) value, options(nomem, nostack, pure)) };
    value
}

/// Makes the compiler test the pointer itself. It would keep the result of an earlier test in a flag, which the verifier of
/// Linux 6.1 cannot relate to the pointer.
#[inline(always)]
pub fn reread<T: Copy>(pointer: Option<T>) -> Option<T> {
    // SAFETY: a local variable.
    unsafe { read_volatile(&raw const pointer) }
}
