//! Packets from pods of other nodes to those of this one. A tenth is reported as a drop, a tenth as a verdict, the rest as traces.

use ebpf_abi::{CAPTURE_BYTES, Event, EventKind, FlowState, MatchKind, TracePoint};
use serde_json::{Value, json};

use super::cluster::{LOCAL, PODS, PORT, Pod};

const TCP: u8 = 6;
const POLICY_DENIED: u8 = 133;

pub(super) struct Sample {
    number: usize,
    /// The type and the subtype, whose numbers are the same in Cilium.
    kind: (u8, u8),
    from: Pod,
    to: Pod,
}

impl Sample {
    pub(super) fn new(number: usize) -> Self {
        let kind = match number % 10 {
            0 => (EventKind::DROP, POLICY_DENIED),
            1 => (EventKind::VERDICT, TCP),
            _ => (EventKind::TRACE, TracePoint::TO_LXC),
        };
        Self { number, kind, from: Pod(LOCAL + number * 7919 % (PODS - LOCAL)), to: Pod(number / 3 % LOCAL) }
    }

    pub(super) fn json(&self) -> Value {
        json!({"type": self.kind.0, "subtype": self.kind.1, "from": self.from.0, "to": self.to.0, "packet": self.packet()})
    }

    pub(super) fn event(&self) -> Event {
        let (packet, mut data) = (self.packet(), [0; CAPTURE_BYTES]);
        data[..packet.len()].copy_from_slice(&packet);
        Event {
            time: 1000 * self.number as u64,
            kind: self.kind.0,
            code: self.kind.1,
            endpoint: self.to.id(),
            hash: 0,
            len: packet.len() as u32,
            captured: packet.len() as u16,
            to_endpoint: self.to.id(),
            src_identity: self.from.identity().get(),
            dst_identity: self.to.identity().get(),
            ifindex: self.to.id().into(),
            verdict: 0,
            state: FlowState::ESTABLISHED,
            flags: 0,
            matched: MatchKind::L4_ONLY,
            file: 1,
            line: 1,
            dport: PORT.to_be(),
            data,
        }
    }

    fn packet(&self) -> Vec<u8> {
        let port = if self.kind.0 == EventKind::DROP { 22 } else { PORT };
        let flags = if self.kind.0 == EventKind::TRACE { 0x18 } else { 0x02 };
        [
            &[2, 0, 0, 0, 0, 1, 2, 0, 0, 0, 0, 2, 8, 0][..],
            &[0x45, 0, 0, 40, 0, 0, 0x40, 0, 64, TCP, 0, 0],
            &self.from.ip().octets(),
            &self.to.ip().octets(),
            &(32_768 + self.number as u16).to_be_bytes(),
            &port.to_be_bytes(),
            &[0, 0, 0, 1, 0, 0, 0, 1, 0x50, flags, 0xff, 0xff, 0, 0, 0, 0],
        ]
        .concat()
    }
}
