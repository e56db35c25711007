//! A parsed packet: the fields that the programs read and rewrite.

use crate::{family::Family, flow_cache::Decision, globals::TUNNEL_PORT};
use ebpf_abi::{CtKey, EgressEntry, EgressKey, GatewayFlow, LpmKey, NatEntry, ServiceKey};

pub const TCP: u8 = 6;
pub const UDP: u8 = 17;
pub const SCTP: u8 = 132;
/// In place of the protocol of a packet that cannot be parsed.
pub const UNKNOWN: u8 = 255;

/// Length of an ICMP header, in both families.
pub const ICMP_HEADER: u32 = 8;

pub const FIN: u8 = 1;
pub const SYN: u8 = 2;
pub const RST: u8 = 4;
pub const ACK: u8 = 16;

/// How conntrack treats an ICMP packet.
#[derive(Clone, Copy, PartialEq)]
pub enum Icmp {
    /// Not ICMP, or a query that is tracked by its identifier.
    Tracked,
    /// An error about another flow, whose header it contains.
    Error,
    /// Neighbour discovery messages that every host sends.
    Neighbour,
    /// Neighbour discovery messages that only routers send: advertisements and redirects.
    Router,
}

/// Which part of a datagram a packet is.
#[derive(Clone, Copy, PartialEq)]
pub enum Fragment {
    Whole,
    First,
    Later,
}

#[repr(C)]
pub struct Packet<F: Family> {
    /// Ports as conntrack sees them, network order.
    pub sport: u16,
    pub dport: u16,
    pub proto: u8,
    pub tcp_flags: u8,
    pub icmp: Icmp,
    pub icmp_type: u8,
    /// The upper halves of TCP's two numbers, in network order.
    pub sequence: u16,
    pub acknowledged: u16,
    /// Offset of the L4 header.
    pub l4: u32,
    pub len: u32,
    /// The new IP header. It is written back once, by `flush` or together with the MAC addresses.
    pub header: F::Header,
    /// The header differs from the packet's.
    pub dirty: bool,
    pub fragment: Fragment,
    /// The flags of the conntrack entry, if the packet is a reply.
    pub reply_flags: u16,
    /// The frontend of the packet's flow; 0 for none.
    pub rev_nat: u16,
    /// The client's own source port, if its flow was given another; otherwise 0.
    pub client_port: u16,
    /// The `proxy_port` of the policy row that has decided on the packet.
    pub redirect: u16,
    /// Scratch space for keys and entries.
    pub key: CtKey<F::Addr>,
    pub service: ServiceKey<F::Addr>,
    pub nat: NatEntry<F::Addr>,
    /// The tuple before a rewrite. That of an ICMP error is the reverse of the packet that it quotes.
    pub flow: CtKey<F::Addr>,
    /// The tuple after a rewrite.
    pub target: CtKey<F::Addr>,
    /// Of an ICMP error: the offset of the quoted L4 header.
    pub quoted_l4: u32,
    /// Of a fragment: the datagram's identification, and the VNI of its first fragment.
    pub fragment_id: u32,
    pub fragment_vni: u32,
    pub egress: LpmKey<EgressKey>,
    /// The flags of the flow's NAT entry, or those that a new one is to have.
    pub nat_flags: u16,
    pub decision: Decision<F::Addr>,
    pub gateway_flow: GatewayFlow,
    /// The packet's way through an egress gateway.
    pub gateway: EgressEntry,
}

impl<F: Family> Packet<F> {
    /// Whether the L4 header is in this packet.
    #[inline(always)]
    pub fn has_l4(&self) -> bool {
        self.fragment != Fragment::Later
    }

    /// Whether it has ports that can be translated.
    #[inline(always)]
    pub fn has_ports(&self) -> bool {
        self.proto == TCP || self.proto == UDP || self.proto == SCTP
    }

    #[inline(always)]
    pub fn is_tunnel(&self) -> bool {
        self.proto == UDP && self.dport == TUNNEL_PORT.load().to_be()
    }

    /// Whether its sequence number is within a megabyte after what the receiver has acknowledged, or that is unknown.
    #[inline(always)]
    pub fn is_in_window(&self, acknowledged: u16) -> bool {
        acknowledged == 0 || u16::from_be(self.sequence).wrapping_sub(u16::from_be(acknowledged)) <= 16
    }

    /// Sets [`Self::service`] to the packet's destination.
    #[inline(always)]
    pub fn set_service(&mut self, scope: u8) {
        self.service.addr = self.daddr();
        write_tail(&mut self.service, [self.dport, 0], self.proto, scope);
    }

    #[inline(always)]
    pub fn is_echo_request(&self) -> bool {
        self.proto == F::ICMP && self.icmp_type == F::ECHO_REQUEST
    }

    /// Whether it is of a flow without a connection, which survives a change of its source.
    #[inline(always)]
    pub fn is_datagram(&self) -> bool {
        self.proto == UDP || self.is_echo_request()
    }

    /// Sets both [`Self::flow`] and [`Self::target`] to the present tuple.
    #[inline(always)]
    pub fn begin_rewrite(&mut self) {
        if self.icmp != Icmp::Error {
            let (saddr, daddr, sport, dport, proto) = (self.saddr(), self.daddr(), self.sport, self.dport, self.proto);
            self.flow = CtKey { daddr, saddr, dport, sport, proto, scope: 0, rev_nat: 0 };
        }
        self.target = self.flow;
    }

    #[inline(always)]
    pub fn saddr(&self) -> F::Addr {
        F::saddr(&self.header)
    }

    #[inline(always)]
    pub fn daddr(&self) -> F::Addr {
        F::daddr(&self.header)
    }

    /// The port that policy compares; for ICMP, the type.
    #[inline(always)]
    pub fn policy_port(&self) -> u16 {
        if self.proto == F::ICMP { u16::from(self.icmp_type).to_be() } else { self.dport }
    }

    /// Opens a TCP connection.
    #[inline(always)]
    pub fn is_syn(&self) -> bool {
        self.proto == TCP && self.tcp_flags & (SYN | ACK) == SYN
    }

    #[inline(always)]
    pub fn is_syn_ack(&self) -> bool {
        self.proto == TCP && self.tcp_flags & (SYN | ACK) == SYN | ACK
    }

    /// A TCP segment that opens no connection.
    #[inline(always)]
    pub fn continues(&self) -> bool {
        self.proto == TCP && self.tcp_flags & (SYN | ACK) != SYN
    }

    /// The packet's tuple in its own direction.
    #[inline(always)]
    pub fn key(&mut self, scope: u8) -> &CtKey<F::Addr> {
        let (saddr, daddr, sport, dport, proto) = (self.saddr(), self.daddr(), self.sport, self.dport, self.proto);
        self.tuple(saddr, daddr, sport, dport, proto, scope)
    }

    /// The tuple of the packets it answers.
    #[inline(always)]
    pub fn reverse_key(&mut self, scope: u8) -> &CtKey<F::Addr> {
        let (saddr, daddr, sport, dport, proto) = (self.saddr(), self.daddr(), self.sport, self.dport, self.proto);
        self.tuple(daddr, saddr, dport, sport, proto, scope)
    }

    /// A key of any tuple. All keys share the same scratch space.
    #[inline(always)]
    fn tuple(
        &mut self,
        saddr: F::Addr,
        daddr: F::Addr,
        sport: u16,
        dport: u16,
        proto: u8,
        scope: u8,
    ) -> &CtKey<F::Addr> {
        (self.key.daddr, self.key.saddr) = (daddr, saddr);
        write_tail(&mut self.key, [dport, sport], proto, scope);
        &self.key
    }
}

/// Writes what follows the addresses in a [`CtKey`] or a [`ServiceKey`]. A map hashes whole words, and the processor stalls
/// when it reads one that was just written in pieces.
#[inline(always)]
fn write_tail<K>(key: &mut K, [first, second]: [u16; 2], proto: u8, scope: u8) {
    // SAFETY: both keys are aligned to words, and end with these two.
    unsafe {
        let tail = core::ptr::from_mut(key).add(1).cast::<u32>().sub(2);
        tail.write_volatile(u32::from(first) | u32::from(second) << 16);
        tail.add(1).write_volatile(u32::from(proto) | u32::from(scope) << 8);
    }
}
