//! The headers of a plain packet, in place: TCP or UDP, whole, and without IP options. The fast paths know no others.

use crate::{
    family::{ETH, Family},
    packet::{TCP, UDP},
    skb::Skb,
};

const HOP_BY_HOP: u8 = 0;
const UDP_HEADER: u32 = 8;

#[repr(C)]
pub struct Headers<F: Family> {
    pub ip: F::Header,
    pub ports: [u16; 2],
    rest_of_udp: u32,
}

/// The fixed header of TCP, in words of 16 bits.
pub type Tcp = [u16; 10];

impl<F: Family> Headers<F> {
    /// Those at `offset`, and their protocol. The packet has a hop left.
    #[inline(always)]
    pub fn at(skb: Skb, offset: u32) -> Option<(&'static mut Self, u8)> {
        let headers = skb.at::<Self>(offset)?;
        let proto = F::plain_protocol(&headers.ip)?;
        (proto == TCP || proto == UDP).then_some((headers, proto))
    }
}

/// The length from the IP header on that a frame has on the wire, or each of its segments if it is yet to be cut. 0 if that is unknown.
#[inline(always)]
pub fn wire_len<F: Family>(skb: Skb) -> u32 {
    let payload = skb.gso_size();
    if payload == 0 {
        return skb.len() - ETH;
    }
    let Some((proto, ip)) = skb.at::<F::Header>(ETH).map(|header| F::next(header)) else { return 0 };
    let l4 = match proto {
        UDP => return ip + UDP_HEADER + payload,
        TCP => ip,
        // BIG TCP has its length in an option, which does not go on the wire.
        HOP_BY_HOP if F::V6 => ip + 8,
        _ => return 0,
    };
    skb.at::<Tcp>(ETH + l4).map_or(0, |tcp| ip + u32::from(tcp[6].to_ne_bytes()[0] >> 4) * 4 + payload)
}
