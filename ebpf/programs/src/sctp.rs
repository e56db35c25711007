//! Changes a port of an SCTP packet, whose checksum is a CRC32c of the ports and everything after them.
//!
//! A CRC is linear: it changes by the changed bits times x^(8 * length), so the packet need not be read.

use crate::skb::{Skb, opaque};
use aya_ebpf::bindings::__sk_buff;

/// The polynomials have their lowest power in the highest bit.
const CASTAGNOLI: u32 = 0x82f6_3b78;
const X_TO_THE_8: u32 = 1 << 23;

/// Flips the bits `change` in the ports of the SCTP packet at `l4`, which has `len` bytes. Returns 0 for a failure.
#[unsafe(no_mangle)]
#[inline(never)]
pub extern "C" fn sctp_change_ports(skb: *mut __sk_buff, l4: u32, len: u32, change: u32) -> u32 {
    let (mut difference, mut power) = (change, X_TO_THE_8);
    for bit in 0..u16::BITS {
        if len >> bit & 1 != 0 {
            difference = crc_multiply(difference, power);
        }
        power = crc_multiply(power, power);
    }
    let Some([ports, tag, crc]) = Skb(skb).load_far::<[u32; 3]>(l4) else { return 0 };
    // 0: the sender has left the checksum to its device.
    let crc = if crc == 0 { 0 } else { crc ^ difference };
    Skb(skb).store_summed(l4, &[ports ^ change, tag, crc]).into()
}

/// Global and without branches, so that the verifier follows one path, once.
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn crc_multiply(one: u32, mut other: u32) -> u32 {
    let lowest = |bits: u32| opaque(u64::from(bits & 1)) as u32;
    let mut product = 0;
    for bit in (0..u32::BITS).rev() {
        product ^= other.wrapping_mul(lowest(one >> bit));
        other = other >> 1 ^ CASTAGNOLI.wrapping_mul(lowest(other));
    }
    product
}
