//! Decides which packets belong to the agent's DNS proxy. They are sent to causeway_net, where `to_proxy` runs.
//!
//! ```text
//!   pod ──lxc_in: policy says "proxy"──> to_proxy ──> proxy ──host stack, with the pod's address──> server
//!   pod <──lxc_out: a reply of its flow── host stack <── proxy <── to_proxy <──deliver: a socket of the proxy waits── server
//! ```
//! The proxy's sockets have a mark, which only a privileged process can set. So no other process receives queries while
//! the agent is down.

use crate::{
    family::Family,
    packet::{Icmp, Packet, TCP, UDP},
    skb::Skb,
    subprogram::subprogram,
};
use aya_ebpf::{
    bindings::bpf_sock,
    helpers::generated::{bpf_sk_assign, bpf_sk_fullsock, bpf_sk_lookup_udp, bpf_sk_release, bpf_skc_lookup_tcp},
};
use core::ptr::read_volatile;
use ebpf_abi::{Mark, PROXY_LOWEST_PORT};

/// `BPF_F_CURRENT_NETNS`.
const THIS_NAMESPACE: u64 = u64::MAX;

/// A socket of the proxy. The reference is released when it is dropped.
pub struct Socket(*mut bpf_sock);

/// Whether the proxy sent this packet.
#[inline(always)]
pub fn is_sender(skb: Skb) -> bool {
    Mark(skb.mark()).is_of_proxy()
}

/// Whether a packet to a pod may be for the proxy. It rules out nearly all packets without a lookup.
#[inline(always)]
pub fn may_await<F: Family>(packet: &Packet<F>) -> bool {
    u16::from_be(packet.dport) >= PROXY_LOWEST_PORT || packet.icmp == Icmp::Error
}

/// Whether a packet to a pod answers what the proxy sent with that pod's address.
#[inline(always)]
pub fn awaits<F: Family>(skb: Skb, packet: &mut Packet<F>) -> bool {
    subprogram!(proxy_awaits4, proxy_awaits6, has_socket(skb, packet)) != 0
}

#[inline(always)]
fn has_socket<F: Family>(skb: Skb, packet: &mut Packet<F>) -> bool {
    // The pod may have chosen the same port as the proxy.
    !is_sender(skb) && Socket::connected(skb, packet).is_some()
}

impl Socket {
    /// The socket with the packet's tuple. For an ICMP error it is that of the flow, if the server itself reports.
    #[inline(always)]
    pub fn connected<F: Family>(skb: Skb, packet: &mut Packet<F>) -> Option<Self> {
        packet.begin_rewrite();
        if !F::equal(packet.flow.saddr, packet.saddr()) {
            return None;
        }
        Self::of_target(skb, packet)
    }

    /// The socket that listens at a port of the loopback address.
    #[inline(always)]
    pub fn listening<F: Family>(skb: Skb, packet: &mut Packet<F>, port: u16) -> Option<Self> {
        let last = if F::V6 { 1u32 } else { 0x7f00_0001 };
        (packet.target.daddr, packet.target.dport) = (F::narrow([0, 0, 0, last.to_be()]), port);
        Self::of_target(skb, packet)
    }

    /// Makes the stack deliver the packet to this socket, whatever its destination. Only at an ingress hook.
    #[inline(always)]
    pub fn assign(self, skb: Skb) -> bool {
        // SAFETY: the context, and a socket that we hold a reference to.
        unsafe { bpf_sk_assign(skb.0.cast(), self.0.cast(), 0) == 0 }
    }

    #[inline(always)]
    fn of_target<F: Family>(skb: Skb, packet: &mut Packet<F>) -> Option<Self> {
        // A reversed key begins as the kernel's tuple does: source, destination, and their ports.
        packet.key = packet.target.reversed(0);
        let (tuple, len) = ((&raw mut packet.key).cast(), 2 * size_of::<F::Addr>() as u32 + 4);
        // SAFETY: the key is longer than `len`.
        let found = unsafe {
            match packet.target.proto {
                TCP => bpf_skc_lookup_tcp(skb.0.cast(), tuple, len, THIS_NAMESPACE, 0),
                UDP => bpf_sk_lookup_udp(skb.0.cast(), tuple, len, THIS_NAMESPACE, 0),
                _ => return None,
            }
        };
        if found.is_null() {
            return None;
        }
        let socket = Self(found);
        // SAFETY: we hold a reference, and the verifier checks the access to the field.
        let is_ours = unsafe {
            let full = bpf_sk_fullsock(found);
            // A socket in the handshake or in TIME_WAIT shows no mark. It must not get a SYN: the stack would hand that
            // to whoever listens at the packet's own port.
            if full.is_null() { !packet.is_syn() } else { Mark(read_volatile(&raw const (*full).mark)).is_of_proxy() }
        };
        if is_ours { Some(socket) } else { None }
    }
}

impl Drop for Socket {
    #[inline(always)]
    fn drop(&mut self) {
        // SAFETY: the lookup gave us this reference.
        unsafe { bpf_sk_release(self.0.cast()) };
    }
}
