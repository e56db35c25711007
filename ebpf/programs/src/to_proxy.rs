//! Gives packets to the sockets of the DNS proxy and of Envoy (ingress of causeway_net). A routing rule makes the stack deliver
//! everything that passes here, whatever its destination.
//!
//! The rule names the device and no mark, because a redirect clears the mark before Linux 5.14.

use crate::{
    event::TraceContext,
    family::Family,
    fault::{Fault, fault},
    globals::HOST_MAC,
    hook::{hook, pass},
    maps::CONFIG,
    packet::{ACK, Fragment, Icmp, Packet, RST},
    parse::Parse,
    proxy::Socket,
    rewrite::Rewrite,
    skb::{ACT_OK, Skb},
};
use aya_ebpf::helpers::generated::bpf_redirect;
use ebpf_abi::{ConfigCell, Direction, Mark, PolicyEntry, SourceFile};

const FILE: SourceFile = SourceFile::ToProxy;

hook!(to_proxy, Ingress, Direction::EGRESS, pass, answer by bpf_redirect);

#[inline(always)]
fn walk<F: Parse + Rewrite>(skb: Skb, trace: &mut TraceContext) -> Result<i32, Fault> {
    let packet = F::parse(skb, ATTACHED)?;
    // What the stack itself says on the link of causeway_host.
    if F::on_link(&packet.daddr()) {
        return Ok(ACT_OK);
    }
    // SAFETY: the value is read at once.
    if let Some(pod) = unsafe { F::endpoints().get(packet.saddr()) } {
        (trace.src_identity, trace.endpoint) = (pod.identity, pod.id);
    }
    skb.set_to_host();
    // The programs of an earlier version leave no note.
    let (port, is_tracked) = Fault::proxy_of(skb.note()).unwrap_or((PolicyEntry::DNS_PROXY, true));
    if !is_tracked {
        skb.set_mark(Mark::UNTRACKED);
    }
    let is_dns = port == PolicyEntry::DNS_PROXY;
    // When policy gives a client another listener, its open connections would keep the rules of the earlier one. They go to the
    // new one, which resets them.
    let (listener, takes_any) = (if is_dns { 0 } else { u16::from_be(port) }, port == 0 || packet.tcp_flags & RST != 0);
    if let Some(socket) = Socket::connected(skb, packet, |mark| takes_any || mark.port() == listener) {
        // Reassembly forgets an assigned socket, and the stack finds this one by itself. Linux 6.12 even crashes when it frees
        // a fragment of IPv6 that had one.
        let passes = packet.icmp == Icmp::Error || packet.fragment != Fragment::Whole || socket.assign(skb);
        return if passes { Ok(ACT_OK) } else { Err(fault!(SOCKET_ASSIGN_FAILED)) };
    }
    // Reassembly forgets the assigned socket, and a DNS server of the node would get the query.
    if packet.fragment != Fragment::Whole {
        return Err(fault!(FRAGMENT));
    }
    if packet.icmp == Icmp::Error || port == 0 {
        return Err(fault!(SOCKET_LOOKUP_FAILED));
    }
    // The earlier listener may still have a socket with this tuple, beside which the kernel makes no other. That socket answers
    // a SYN with an ACK. The client's reset then ends it, and the SYN comes again at once.
    if packet.is_syn()
        && !is_dns
        && let Some(stale) = Socket::accepted(skb, packet, listener)
    {
        return if stale.assign(skb) { Ok(ACT_OK) } else { Err(fault!(SOCKET_ASSIGN_FAILED)) };
    }
    if packet.is_syn()
        && let Some(remains) = Socket::in_time_wait(skb, packet)
    {
        return if challenge(skb, packet) && remains.assign(skb) {
            Ok(ACT_OK)
        } else {
            Err(fault!(SOCKET_ASSIGN_FAILED))
        };
    }
    let port = match is_dns {
        true => CONFIG.get(ConfigCell::DnsProxyPort as u32).map_or(0, |cell| *cell as u16).to_be(),
        false => port,
    };
    match Socket::listening(skb, packet, port) {
        Some(listener) => {
            if listener.assign(skb) {
                Ok(ACT_OK)
            } else {
                Err(fault!(SOCKET_ASSIGN_FAILED))
            }
        }
        // A resolver asks again, and by then a restarted agent may answer.
        None if is_dns => Err(fault!(SOCKET_LOOKUP_FAILED)),
        None => {
            // The reset goes to this source, and enters the stack at causeway_host. Netfilter has seen the SYN only if it is
            // an untracked one to a pod: then kube-proxy may have to translate the reset.
            skb.store_near(6, &HOST_MAC.load());
            let was_seen = !is_tracked && u16::from_be(port) % 2 == 0;
            skb.set_mark(Mark::listener(!was_seen, 0));
            Err(fault!(SOCKET_LOOKUP_FAILED).answered())
        }
    }
}

/// A listener cannot take a SYN while a socket in TIME_WAIT has its tuple, and that socket would hand the SYN to whoever listens
/// at the packet's own port. With the flag ACK it answers instead. The client's reset then ends it, and the SYN comes again at once.
#[inline(always)]
fn challenge<F: Family>(skb: Skb, packet: &Packet<F>) -> bool {
    let [before, after] = [packet.tcp_flags, packet.tcp_flags | ACK];
    let word = |flags| u32::from(u16::from_ne_bytes([0, flags]));
    skb.store(packet.l4 + 13, &after) && skb.replace_checksum(packet.l4 + 16, word(before), word(after), 2)
}
