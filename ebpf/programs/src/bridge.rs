//! Makes netfilter see a translated packet at a bridge.
//!
//! With br_netfilter, which most Kubernetes nodes have, a bridge has tracked the packet before the programs get it, and the stack
//! does not do that again. The other direction is tracked with the pod's address, so both would be invalid. A packet that is
//! redirected to its own device begins anew.

use crate::{
    family::Family,
    maps::{CONFIG, UPLINKS},
    packet::{Packet, TCP},
    skb::{ACT_NEXT, Skb},
};
use aya_ebpf::{bindings::BPF_F_INGRESS, helpers::generated::bpf_redirect};
use ebpf_abi::ConfigCell;

/// The note on such a packet.
const TRANSLATED: u32 = 0xca5e_b41d;
/// A longer datagram has been put together by netfilter, and Linux 5.10 would not redirect it.
const MAX_FRAME: u32 = 1514;

/// Whether the program has seen the packet before.
#[inline(always)]
pub fn is_back(skb: Skb) -> bool {
    if skb.note() != TRANSLATED {
        return false;
    }
    skb.set_note(0);
    true
}

/// The action for a packet that goes to the stack. [`Packet::service`] has the destination with which it came.
#[inline(always)]
pub fn pass<F: Family>(skb: Skb, packet: &Packet<F>) -> i32 {
    if CONFIG.get(ConfigCell::HasBridge as u32) != Some(&1)
        || !(packet.dirty || packet.dport != packet.service.port)
        || (packet.proto != TCP && packet.len > MAX_FRAME)
        // SAFETY: the value is read at once.
        || unsafe { UPLINKS.get(skb.ifindex()) }.is_none_or(|uplink| uplink.is_bridge == 0)
    {
        return ACT_NEXT;
    }
    skb.set_note(TRANSLATED);
    // SAFETY: plain numbers.
    unsafe { bpf_redirect(skb.ifindex(), BPF_F_INGRESS.into()) as i32 }
}
