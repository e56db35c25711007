//! The headers of a packet, and what they alone say about it.

use super::{CONTINUE, DONE};
use crate::{
    family::Family,
    globals::{CLEAR_PORTS, IPSEC, TUNNEL_PORT},
    maps::CONFIG,
    packet::{ACK, SYN, TCP, UDP},
    skb::{Skb, l3},
};
use ebpf_abi::{ConfigCell, WIREGUARD_PORTS};

const ESP: u8 = 50;
const FRAGMENT6: u8 = 44;

/// What is read of a packet. It does not depend on the parser, which refuses ESP and holds fragments back.
pub(super) struct Headers<F: Family> {
    pub(super) source: F::Addr,
    pub(super) destination: F::Addr,
    pub(super) proto: u8,
    /// The first two words behind the IP header; zeros in a later fragment.
    pub(super) ports: [u16; 2],
    /// Whether it may begin a connection of TCP.
    pub(super) opens: bool,
    is_fragment: bool,
    pub(super) is_later_fragment: bool,
}

/// Takes a TCP port in network order. It is a global function, so that the verifier tries its comparisons once.
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn is_clear_port(port: u32) -> u32 {
    let port = port as u16;
    let [a, b, c, d, e, f, g, h] = CLEAR_PORTS.load();
    let is_given = port == a || port == b || port == c || port == d || port == e || port == f || port == g || port == h;
    let is_in = |cell: ConfigCell| {
        let four = CONFIG.get(cell as u32).copied().unwrap_or_default();
        port == four as u16 || port == (four >> 16) as u16 || port == (four >> 32) as u16 || port == (four >> 48) as u16
    };
    (port != 0 && (is_given || is_in(ConfigCell::StorePorts) || is_in(ConfigCell::MoreStorePorts))).into()
}

#[inline(always)]
pub(super) fn has_wireguard_ports(proto: u8, source: u16, destination: u16) -> bool {
    let port = u16::from_be(destination);
    proto == UDP && source == destination && (port == WIREGUARD_PORTS[0] || port == WIREGUARD_PORTS[1])
}

// === impl Headers ===

impl<F: Family> Headers<F> {
    /// What has no whole IP header is left to the parser and the stack, which drop it.
    #[inline(always)]
    pub(super) fn with(skb: Skb, check: impl FnOnce(Skb, &Self) -> u32) -> u32 {
        Self::read(skb).map_or(CONTINUE, |headers| match check(skb, &headers) {
            // The later fragments have no ports, and pass only if the parser has seen the first.
            DONE if headers.is_fragment && headers.proto == UDP => CONTINUE,
            result => result,
        })
    }

    #[inline(always)]
    fn read(skb: Skb) -> Option<Self> {
        let [source, destination] = skb.load::<[F::Addr; 2]>(l3() + F::SADDR)?;
        let [first, _, _, fragment, last] = skb.load::<[u16; 5]>(l3())?;
        let (proto, l4, is_later_fragment) = match (F::V6, fragment.to_ne_bytes()[0]) {
            (true, FRAGMENT6) => {
                let [next, offset] = skb.load::<[u16; 2]>(l3() + 40)?;
                (next.to_ne_bytes()[0], 48, u16::from_be(offset) & 0xfff8 != 0)
            }
            (true, next) => (next, 40, false),
            (false, _) => {
                let words = u32::from(first.to_ne_bytes()[0] & 0xf);
                (last.to_ne_bytes()[1], words * 4, u16::from_be(fragment) & 0x1fff != 0)
            }
        };
        // Not in an `Option`: the compiler would split one that is `None` out of any register, which the verifier may refuse.
        let mut ports = 0_u32;
        let mut flags = u32::from_ne_bytes([0, SYN, 0, 0]);
        if !is_later_fragment && skb.load_words(l3() + l4, &mut ports) && proto == TCP {
            skb.load_words(l3() + l4 + 12, &mut flags);
        }
        let [a, b, c, d] = ports.to_ne_bytes();
        Some(Self {
            source,
            destination,
            proto,
            ports: [u16::from_ne_bytes([a, b]), u16::from_ne_bytes([c, d])],
            opens: flags.to_ne_bytes()[1] & (SYN | ACK) == SYN,
            is_fragment: if F::V6 { l4 == 48 } else { u16::from_be(fragment) & 0x3fff != 0 },
            is_later_fragment,
        })
    }

    #[inline(always)]
    pub(super) fn is_tunnel(&self) -> bool {
        self.proto == UDP && self.ports[1] == TUNNEL_PORT.load().to_be()
    }

    #[inline(always)]
    pub(super) fn is_encrypted(&self) -> bool {
        if IPSEC.load() != 0 {
            return self.proto == ESP;
        }
        has_wireguard_ports(self.proto, self.ports[0], self.ports[1])
    }

    /// Whether nodes need it to set up their encryption. A later fragment may be one of WireGuard, and the stack takes none alone.
    #[inline(always)]
    pub(super) fn stays_clear(&self) -> bool {
        self.is_later_fragment || self.is_encrypted() || self.leads_to_keys()
    }

    /// Whether it is for a store, or finds the way there.
    #[inline(always)]
    pub(super) fn leads_to_keys(&self) -> bool {
        if self.proto == TCP {
            // Anybody can choose a source port, and would reach all servers of the node.
            let source = if self.opens { 0 } else { self.ports[0] };
            return (is_clear_port(source.into()) | is_clear_port(self.ports[1].into())) != 0;
        }
        // Neighbour discovery.
        F::V6 && self.proto == F::ICMP && matches!(self.ports[0].to_ne_bytes()[0], 133..=137)
    }
}
