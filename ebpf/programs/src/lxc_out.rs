//! What the host's stack sends to a pod (egress of its host veth). Packets of other pods do not
//! pass here: they enter through `redirect_peer`.

use crate::{
    ct, deliver,
    event::{self, TraceContext},
    family::Family,
    fault::{Fault, fault},
    from_host,
    hook::{hook, pass},
    maps::IFACES,
    nat::{self, Rewrite},
    packet::Icmp,
    parse::Parse,
    skb::{ACT_OK, Skb},
};
use ebpf_abi::{Direction, SourceFile, TracePoint};

const FILE: SourceFile = SourceFile::LxcOut;

hook!(lxc_out, Direction::INGRESS, pass);

#[inline(always)]
fn walk<F: Parse + Rewrite>(skb: Skb, trace: &mut TraceContext) -> Result<i32, Fault> {
    // SAFETY: the row is replaced, not rewritten, and lives until the program ends.
    let Some(me) = (unsafe { IFACES.get(skb.ifindex()) }) else { return Err(fault!(ENDPOINT_NOT_READY)) };
    trace.endpoint = me.id;
    let packet = F::parse(skb)?;
    // The stack itself resolves the pod's MAC address; forwarded neighbour messages are useless to a pod.
    if packet.icmp == Icmp::Neighbour || packet.icmp == Icmp::Router {
        return Ok(ACT_OK);
    }
    let source = from_host::identity::<F>(skb, packet)?;
    trace.src_identity = source;
    event::entered(skb, trace, TracePoint::FROM_STACK);
    if !F::equal(packet.daddr(), F::own(me)) && !F::on_link(&packet.daddr()) {
        return Err(fault!(NO_LOCAL_CONTAINER));
    }
    let report = deliver::admit(skb, trace, packet, me, source, false, ct::now())?;
    nat::flush(skb, packet)?;
    event::handed_on(skb, trace, TracePoint::TO_LXC, report);
    Ok(ACT_OK)
}
