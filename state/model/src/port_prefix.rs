//! A protocol and the leading bits of a port: what one row of a policy map compares.

use std::fmt;

use crate::{PortProto, Protocol};

const PORT_BITS: u8 = 16;

/// A block of ports, or of ICMP types. In the order of this type a block comes before those that it covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PortPrefix {
    proto: Protocol,
    port: u16,
    bits: u8,
}

// === impl PortPrefix ===

impl PortPrefix {
    /// Every packet.
    pub const ALL: Self = Self { proto: Protocol::Any, port: 0, bits: 0 };

    /// The [length](Self::length) of a single port.
    pub const EXACT_LENGTH: u8 = 8 + PORT_BITS;

    /// The block that has `packet` and compares `bits` bits of its port. Without a protocol no port is compared.
    pub fn new(packet: PortProto, bits: u8) -> Self {
        let bits = if packet.proto == Protocol::Any { 0 } else { bits.min(PORT_BITS) };
        let mask = u16::MAX.checked_shl(u32::from(PORT_BITS - bits)).unwrap_or(0);
        Self { proto: packet.proto, port: packet.port & mask, bits }
    }

    /// One port.
    pub fn exact(packet: PortProto) -> Self {
        Self::new(packet, PORT_BITS)
    }

    /// The fewest blocks that have exactly the ports from `first` to `last`: at most 30.
    pub fn of_range(proto: Protocol, first: u16, last: u16) -> impl Iterator<Item = Self> {
        let mut next = Some(first);
        std::iter::from_fn(move || {
            let port = next.filter(|port| *port <= last)?;
            let mut blocks = (0..=PORT_BITS).map(|bits| Self::new(PortProto::new(port, proto), bits));
            let block = blocks.find(|block| block.port == port && block.last() <= last)?;
            next = block.last().checked_add(1);
            Some(block)
        })
    }

    /// Every block that has this packet, the most specific one first.
    pub fn covering(packet: PortProto) -> impl Iterator<Item = Self> {
        (0..=PORT_BITS).rev().map(move |bits| Self::new(packet, bits)).chain([Self::ALL])
    }

    pub fn proto(self) -> Protocol {
        self.proto
    }

    pub fn first(self) -> u16 {
        self.port
    }

    pub fn last(self) -> u16 {
        self.port | u16::MAX.checked_shr(u32::from(self.bits)).unwrap_or(0)
    }

    /// The number of bits that are compared, those of the protocol included: 0, or 8 to 24.
    pub fn length(self) -> u8 {
        if self.proto == Protocol::Any { 0 } else { 8 + self.bits }
    }

    /// Whether it is a single port.
    pub fn is_exact(self) -> bool {
        self.bits == PORT_BITS
    }

    pub fn covers(self, other: Self) -> bool {
        self == Self::ALL || (self.proto == other.proto && self.port <= other.port && other.last() <= self.last())
    }
}

/// As policies write ports: 0 means every port.
impl From<PortProto> for PortPrefix {
    fn from(port: PortProto) -> Self {
        Self::new(port, if port.port == 0 { 0 } else { PORT_BITS })
    }
}

/// `80/TCP`, `8000-8063/TCP`; `0/TCP` is every port.
impl fmt::Display for PortPrefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.bits {
            0 | PORT_BITS => write!(f, "{}/{}", self.port, self.proto),
            _ => write!(f, "{}-{}/{}", self.port, self.last(), self.proto),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_range_becomes_the_fewest_blocks() {
        let blocks = |first, last| {
            PortPrefix::of_range(Protocol::Tcp, first, last).map(|block| block.to_string()).collect::<Vec<_>>()
        };
        assert_eq!(blocks(8000, 8100), ["8000-8063/TCP", "8064-8095/TCP", "8096-8099/TCP", "8100/TCP"]);
        assert_eq!(blocks(0, u16::MAX), ["0/TCP"]);
        assert_eq!((blocks(1, u16::MAX - 1).len(), blocks(u16::MAX, u16::MAX).len()), (30, 1));
    }

    proptest! {
        #[test]
        fn exactly_one_block_has_each_port_of_the_range(a: u16, b: u16, other: u16) {
            let (first, last) = (a.min(b), a.max(b));
            for port in [first.wrapping_sub(1), first, last, last.wrapping_add(1), other] {
                let packet = PortProto::new(port, Protocol::Udp);
                let blocks = PortPrefix::of_range(Protocol::Udp, first, last);
                let found: Vec<_> = blocks.filter(|block| block.covers(PortPrefix::exact(packet))).collect();
                prop_assert_eq!(found.len(), usize::from((first..=last).contains(&port)));
                prop_assert!(found.iter().all(|block| PortPrefix::covering(packet).any(|other| other == *block)));
            }
        }
    }
}
