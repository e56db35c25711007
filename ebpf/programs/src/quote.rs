//! Cuts what an ICMP error quotes down to the headers, by which its receiver finds the socket.

use crate::{
    checksum,
    family::Family,
    packet::ICMP_HEADER,
    skb::{Skb, l3},
};

const FRAGMENT6: u8 = 44;
/// Of the quoted header of layer 4. RFC 792 promises no more.
const TRANSPORT: u32 = 8;
const FRAGMENT_HEADER: u32 = 8;
const MOST_WORDS: u32 = 16;

#[inline(always)]
pub fn is_error<F: Family>(proto: u8, kind: u8) -> bool {
    proto == F::ICMP && if F::V6 { matches!(kind, 1..=4) } else { matches!(kind, 3 | 5 | 11 | 12) }
}

/// Takes an ICMP error. Returns false if it has options, or cannot be changed.
#[inline(always)]
pub fn shorten<F: Family>(skb: Skb, source: &F::Addr, destination: &F::Addr) -> bool {
    let header = size_of::<F::Header>() as u32;
    let icmp = l3() + header;
    let has_transport = F::V6 && quotes_first_fragment(skb, icmp + ICMP_HEADER);
    let length = ICMP_HEADER + header + TRANSPORT + if has_transport { FRAGMENT_HEADER } else { 0 };
    if skb.len() <= icmp + length {
        return true;
    }
    if (!F::V6 && skb.load_far::<u8>(l3()) != Some(0x45)) || !skb.resize(icmp + length) || !skb.store(icmp + 2, &0_u16)
    {
        return false;
    }
    let mut sum = 0;
    if F::V6 {
        let rest = (length + u32::from(F::ICMP)).to_be();
        sum = checksum::add(checksum::add(checksum::add(0, source), destination), &rest);
    }
    for word in 0..MOST_WORDS {
        // There is nothing behind the end.
        sum = checksum::add(sum, &skb.load_far::<u32>(icmp + 4 * word).unwrap_or(0));
    }
    skb.store(icmp + 2, &checksum::fold(sum))
        && skb.store(l3(), &F::header(*source, *destination, F::ICMP, length as u16))
}

/// Takes the offset of a quoted header of IPv6.
#[inline(always)]
fn quotes_first_fragment(skb: Skb, quoted: u32) -> bool {
    skb.load_far::<u8>(quoted + 6) == Some(FRAGMENT6)
        && skb.load_far::<u16>(quoted + 42).is_some_and(|offset| u16::from_be(offset) & 0xfff8 == 0)
}
