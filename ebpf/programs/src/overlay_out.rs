//! With the bandwidth manager: what enters the tunnel (egress of its device). A redirect would have cleared the departure time.

use crate::family::Family;
use crate::{
    bandwidth,
    event::TraceContext,
    fault::Fault,
    hook::{hook, pass},
    parse::Parse,
    rewrite::Rewrite,
    skb::{ACT_OK, Skb},
};
use ebpf_abi::Direction;

hook!(overlay_out, Egress, Direction::EGRESS, pass);

#[inline(always)]
fn walk<F: Parse + Rewrite>(skb: Skb, _trace: &mut TraceContext) -> Result<i32, Fault> {
    bandwidth::delay::<F>(skb).map(|()| ACT_OK)
}
