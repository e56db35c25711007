//! Gives packets to the sockets of the DNS proxy (ingress of causeway_net). A routing rule makes the stack deliver
//! everything that passes here, whatever its destination.
//!
//! The rule names the device and no mark, because a redirect clears the mark before Linux 5.14.

use crate::{
    event::TraceContext,
    family::Family,
    fault::{Fault, fault},
    hook::{hook, pass},
    maps::CONFIG,
    packet::{Fragment, Icmp},
    parse::Parse,
    proxy::Socket,
    rewrite::Rewrite,
    skb::{ACT_OK, Skb},
};
use ebpf_abi::{ConfigCell, Direction, SourceFile};

const FILE: SourceFile = SourceFile::ToProxy;

hook!(to_proxy, Ingress, Direction::EGRESS, pass);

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
    if let Some(socket) = Socket::connected(skb, packet) {
        let passes = packet.icmp == Icmp::Error || socket.assign(skb);
        return if passes { Ok(ACT_OK) } else { Err(fault!(SOCKET_ASSIGN_FAILED)) };
    }
    // Reassembly forgets the assigned socket, and a DNS server of the node would get the query.
    if packet.fragment != Fragment::Whole {
        return Err(fault!(FRAGMENT));
    }
    if packet.icmp == Icmp::Error {
        return Err(fault!(SOCKET_LOOKUP_FAILED));
    }
    let port = CONFIG.get(ConfigCell::DnsProxyPort as u32).map_or(0, |cell| *cell as u16);
    let Some(listener) = Socket::listening(skb, packet, port.to_be()) else { return Err(fault!(SOCKET_LOOKUP_FAILED)) };
    if listener.assign(skb) { Ok(ACT_OK) } else { Err(fault!(SOCKET_ASSIGN_FAILED)) }
}
