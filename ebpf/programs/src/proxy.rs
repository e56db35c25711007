//! Decides which packets belong to the agent's DNS proxy or to Envoy. They are sent to causeway_net, where `to_proxy` runs.
//!
//! ```text
//!   egress:   pod ──lxc_in: policy names a proxy──> to_proxy ──> proxy ──host stack, with the pod's address──> server
//!             pod <──lxc_out: a reply of its flow── host stack <── proxy <── to_proxy <──deliver: a socket waits── server
//!   ingress:  client ──deliver: policy names a listener──> to_proxy ──> Envoy ──lxc_out, with the client's address──> pod
//!             client <──host stack── Envoy <── to_proxy <──lxc_in: a socket waits── pod
//! ```
//! The proxies' sockets have a [`Mark`], which only a privileged process can set. So no other process receives their packets
//! while they are down. The mark also tells a client's connection from the proxy's own, which may have the same tuple.
//!
//! Ingress through Envoy has no conntrack entry. So a socket is looked for only where conntrack has found nothing, or a flow that
//! policy may have given to a proxy. Other traffic pays for no lookup.

use crate::{
    family::Family,
    fault::{Fault, fault},
    globals::ENVOY_CONFIG,
    packet::{FIN, Icmp, Packet, RST, SYN, TCP, UDP},
    policy,
    skb::Skb,
    subprogram::subprogram,
};
use aya_ebpf::{
    bindings::bpf_sock,
    helpers::generated::{bpf_sk_assign, bpf_sk_fullsock, bpf_sk_lookup_udp, bpf_sk_release, bpf_skc_lookup_tcp},
};
use core::ptr::read_volatile;
use ebpf_abi::{CtFlags, Mark, PROXY_LOWEST_PORT, SourceFile};

const FILE: SourceFile = SourceFile::ToProxy;

/// `BPF_F_CURRENT_NETNS`.
const THIS_NAMESPACE: u64 = u64::MAX;
/// `BPF_TCP_TIME_WAIT` and `BPF_TCP_LISTEN`.
const TIME_WAIT: u32 = 6;
const LISTEN: u32 = 10;

/// A socket of a proxy. The reference is released when it is dropped.
pub struct Socket(*mut bpf_sock);

/// Whether a proxy sent this packet.
#[inline(always)]
pub fn is_sender(skb: Skb) -> bool {
    Mark(skb.mark()).is_of_proxy()
}

/// Whether Envoy sent this packet as the answer of a pod, which conntrack therefore does not know.
#[inline(always)]
pub fn answers(skb: Skb) -> bool {
    let mark = Mark(skb.mark());
    mark.is_of_proxy() && !mark.is(Mark::PROXY)
}

/// Whether a listener that takes pods' own connections sent this packet.
#[inline(always)]
pub fn is_from_egress_listener(skb: Skb) -> bool {
    Mark(skb.mark()).is(Mark::listener(true, 0))
}

/// Whether Envoy passes this packet on to a pod, whose policy it has applied.
#[inline(always)]
pub fn has_admitted(skb: Skb) -> bool {
    skb.mark() == Mark::ADMITTED.0 && skb.ingress_ifindex() == 0
}

/// Whether monitors see a packet that conntrack does not count.
#[inline(always)]
pub fn is_reported<F: Family>(packet: &Packet<F>) -> bool {
    packet.proto != TCP || packet.tcp_flags & (SYN | FIN | RST) != 0
}

/// Whether a packet to a pod may be for a proxy.
#[inline(always)]
pub fn may_await<F: Family>(packet: &Packet<F>) -> bool {
    packet.continues() || u16::from_be(packet.dport) >= PROXY_LOWEST_PORT || packet.icmp == Icmp::Error
}

/// Whether a packet to a pod answers what a proxy sent with that pod's address.
#[inline(always)]
pub fn awaits<F: Family>(skb: Skb, packet: &mut Packet<F>) -> bool {
    subprogram!(proxy_awaits4, proxy_awaits6, has_socket(skb, packet)) != 0
}

#[inline(always)]
fn has_socket<F: Family>(skb: Skb, packet: &mut Packet<F>) -> bool {
    // Sockets come and go without a word to the flow cache.
    packet.decision.is_steady = false;
    // The pod may have chosen the same port as the proxy, whose answers to it then look like the server's.
    let (sender, is_error) = (Mark(skb.mark()), packet.icmp == Icmp::Error);
    // A listener's client is the pod itself if the pod has such a flow, and otherwise the listener of a CiliumEnvoyConfig.
    let answers_pod =
        is_from_egress_listener(skb) && (ENVOY_CONFIG.load() == 0 || packet.reply_flags & CtFlags::PROXY != 0);
    !sender.is(Mark::PROXY)
        && !answers_pod
        && Socket::connected(skb, packet, |mark| is_error || mark.is(Mark::PROXY)).is_some()
}

/// For a TCP segment of a pod that belongs to no flow: ends its way if it answers Envoy.
#[inline(always)]
pub fn take_answer<F: Family>(skb: Skb, packet: &mut Packet<F>, set: u32, remote: u32) -> Result<(), Fault> {
    Fault::from_result(subprogram!(take_answer4, take_answer6, judge_answer(skb, packet, set, remote)))
}

#[inline(always)]
fn judge_answer<F: Family>(skb: Skb, packet: &mut Packet<F>, set: u32, remote: u32) -> u32 {
    Fault::into_result(if Socket::connected(skb, packet, |mark| mark.is(Mark::ADMITTED)).is_some() {
        Err(Fault::to_proxy(0, false))
    } else if policy::redirects(set, remote, false, TCP, packet.sport) {
        // A late answer must not open a flow. The client's packets would pass as its replies, beside Envoy.
        Err(fault!(SOCKET_LOOKUP_FAILED))
    } else {
        Ok(())
    })
}

impl Socket {
    /// The socket with the packet's tuple, if its mark is wanted. For an ICMP error it is that of the flow. Only the server
    /// itself may report on datagrams; TCP checks the sequence number.
    #[inline(always)]
    pub fn connected<F: Family>(skb: Skb, packet: &mut Packet<F>, is_wanted: impl Fn(Mark) -> bool) -> Option<Self> {
        packet.begin_rewrite();
        if packet.flow.proto != TCP && !F::equal(packet.flow.saddr, packet.saddr()) {
            return None;
        }
        Self::of_target(skb, packet, is_wanted)
    }

    /// The socket that listens at a port of the loopback address.
    #[inline(always)]
    pub fn listening<F: Family>(skb: Skb, packet: &mut Packet<F>, port: u16) -> Option<Self> {
        let last = if F::V6 { 1u32 } else { 0x7f00_0001 };
        (packet.target.daddr, packet.target.dport) = (F::narrow([0, 0, 0, last.to_be()]), port);
        Self::of_target(skb, packet, |_| true)
    }

    /// The remains of a closed connection with the packet's tuple.
    #[inline(always)]
    pub fn in_time_wait<F: Family>(skb: Skb, packet: &mut Packet<F>) -> Option<Self> {
        Self::find(skb, packet, TCP).filter(|socket| socket.state() == TIME_WAIT)
    }

    /// A connection with the packet's tuple that Envoy has accepted at any listener of the same direction as `listener`.
    #[inline(always)]
    pub fn accepted<F: Family>(skb: Skb, packet: &mut Packet<F>, listener: u16) -> Option<Self> {
        let wanted = Mark::listener(listener % 2 == 1, 0);
        // The state comes first: later the verifier knows two kinds of pointers, and lets one instruction read only one.
        let socket = Self::find(skb, packet, TCP).filter(|socket| socket.state() != LISTEN)?;
        socket.if_wanted(packet, |mark| mark.is(wanted))
    }

    /// Makes the stack deliver the packet to this socket, whatever its destination. Only at an ingress hook.
    #[inline(always)]
    pub fn assign(self, skb: Skb) -> bool {
        // SAFETY: the context, and a socket that we hold a reference to.
        unsafe { bpf_sk_assign(skb.0.cast(), self.0.cast(), 0) == 0 }
    }

    #[inline(always)]
    fn state(&self) -> u32 {
        // SAFETY: we hold a reference, and every socket has this field.
        unsafe { read_volatile(&raw const (*self.0).state) }
    }

    #[inline(always)]
    fn find<F: Family>(skb: Skb, packet: &mut Packet<F>, proto: u8) -> Option<Self> {
        // A reversed key begins as the kernel's tuple does: source, destination, and their ports.
        packet.key = packet.target.reversed(0);
        let (tuple, len) = ((&raw mut packet.key).cast(), 2 * size_of::<F::Addr>() as u32 + 4);
        // SAFETY: the key is longer than `len`.
        let found = unsafe {
            match proto {
                TCP => bpf_skc_lookup_tcp(skb.0.cast(), tuple, len, THIS_NAMESPACE, 0),
                UDP => bpf_sk_lookup_udp(skb.0.cast(), tuple, len, THIS_NAMESPACE, 0),
                _ => return None,
            }
        };
        if found.is_null() { None } else { Some(Self(found)) }
    }

    #[inline(always)]
    fn of_target<F: Family>(skb: Skb, packet: &mut Packet<F>, is_wanted: impl Fn(Mark) -> bool) -> Option<Self> {
        Self::find(skb, packet, packet.target.proto)?.if_wanted(packet, is_wanted)
    }

    #[inline(always)]
    fn if_wanted<F: Family>(self, packet: &Packet<F>, is_wanted: impl Fn(Mark) -> bool) -> Option<Self> {
        // SAFETY: we hold a reference, and the verifier checks the access to the field.
        let is_ours = unsafe {
            let full = bpf_sk_fullsock(self.0);
            // A socket in the handshake or in TIME_WAIT shows no mark. It must not get a SYN: the stack would hand that
            // to whoever listens at the packet's own port.
            if full.is_null() {
                !packet.is_syn()
            } else {
                let mark = Mark(read_volatile(&raw const (*full).mark));
                mark.is_of_proxy() && is_wanted(mark)
            }
        };
        if is_ours { Some(self) } else { None }
    }
}

impl Drop for Socket {
    #[inline(always)]
    fn drop(&mut self) {
        // SAFETY: the lookup gave us this reference.
        unsafe { bpf_sk_release(self.0.cast()) };
    }
}
