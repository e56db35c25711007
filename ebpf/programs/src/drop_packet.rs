//! Drops a packet, counts it and reports it.

use crate::{
    event::{self, TraceContext},
    fault::Fault,
    metrics,
    skb::{ACT_SHOT, Skb},
};

/// Counts, reports and drops.
#[inline(always)]
pub fn drop_packet(skb: Skb, trace: &TraceContext, fault: Fault) -> i32 {
    let fault = fault.forget(skb);
    metrics::count(fault.code(), trace.direction, skb.len());
    event::dropped(skb, trace, fault);
    ACT_SHOT
}
