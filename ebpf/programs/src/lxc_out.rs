//! What the host's stack sends to a pod (egress of its host veth). Packets of other pods do not
//! pass here: they enter through `redirect_peer`.

use crate::{
    bandwidth, clock, deliver,
    endpoint::Row,
    event::{self, TraceContext},
    family::Family,
    fault::{Fault, fault},
    from_host,
    hook::{hook, pass},
    packet::Icmp,
    parse::Parse,
    rewrite::{self, Rewrite},
    skb::{ACT_OK, Skb},
};
use ebpf_abi::{CtFlags, Direction, SourceFile, TracePoint};

const FILE: SourceFile = SourceFile::LxcOut;

hook!(lxc_out, Egress, Direction::INGRESS, pass);

#[inline(always)]
fn walk<F: Parse + Rewrite>(skb: Skb, trace: &mut TraceContext) -> Result<i32, Fault> {
    let Some(me) = Row::of_device(skb) else { return Err(fault!(ENDPOINT_NOT_READY)) };
    trace.endpoint = me.id();
    let packet = F::parse(skb, ATTACHED)?;
    // The stack itself resolves the pod's MAC address; forwarded neighbour messages are useless to a pod.
    if packet.icmp == Icmp::Neighbour || packet.icmp == Icmp::Router {
        return Ok(ACT_OK);
    }
    let source = from_host::identity::<F>(skb, packet);
    trace.src_identity = source;
    event::entered(skb, trace, TracePoint::FROM_STACK);
    if !F::equal(packet.daddr(), me.address::<F>()) && !F::on_link(&packet.daddr()) {
        return Err(fault!(NO_LOCAL_CONTAINER));
    }
    let report = deliver::admit(skb, trace, packet, me, source, CtFlags::FROM_STACK, clock::now())?;
    bandwidth::admit(skb, me.id())?;
    if !me.is_at(skb) {
        return Err(fault!(ENDPOINT_NOT_READY));
    }
    rewrite::flush(skb, packet)?;
    event::handed_on(skb, trace, TracePoint::TO_LXC, report);
    Ok(ACT_OK)
}
