//! Drops a packet, counts it and reports it.

use crate::{
    event::{self, TraceContext},
    fault::Fault,
    globals::NET_IFINDEX,
    metrics,
    skb::{ACT_SHOT, Skb},
};
use aya_ebpf::{bindings::BPF_F_INGRESS, helpers::generated::bpf_redirect};

/// In place of an action: what the hook has left to do.
pub const THEN_ANSWER: i32 = 100;
pub const THEN_RELEASE: i32 = 101;

/// Counts, reports and drops, unless the fault is no drop.
#[inline(always)]
pub fn drop_packet(skb: Skb, trace: &TraceContext, fault: Fault) -> i32 {
    match fault.forget(skb) {
        Fault::ANSWER => THEN_ANSWER,
        Fault::RELEASE => THEN_RELEASE,
        Fault::WAIT | Fault::REPORTED => ACT_SHOT,
        fault if fault.is_to_proxy() => {
            skb.set_note(Fault::into_result(Err(fault)));
            // SAFETY: plain numbers.
            unsafe { bpf_redirect(NET_IFINDEX.load(), BPF_F_INGRESS.into()) as i32 }
        }
        fault => {
            metrics::count(fault.code(), trace.direction, skb.len());
            event::dropped(skb, trace, fault);
            if fault.is_refused() { THEN_ANSWER } else { ACT_SHOT }
        }
    }
}
