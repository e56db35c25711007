//! The records in the ring buffer: one type for drops, traces and verdicts.
#![expect(unsafe_code, reason = "Plain is an unsafe trait")]

use crate::{Ct6Key, layout};

/// Maximum number of bytes of the packet in an event, from the Ethernet header on.
pub const CAPTURE_BYTES: usize = 128;

/// Cilium's message types.
pub struct EventKind;

impl EventKind {
    pub const DROP: u8 = 1;
    pub const TRACE: u8 = 4;
    pub const VERDICT: u8 = 5;
    /// Ours: a new flow is translated. The data is a [`Translation`].
    pub const TRANSLATION: u8 = 64;
}

/// Cilium's trace points.
pub struct TracePoint;

impl TracePoint {
    pub const TO_LXC: u8 = 0;
    pub const TO_PROXY: u8 = 1;
    pub const TO_HOST: u8 = 2;
    pub const TO_STACK: u8 = 3;
    pub const TO_OVERLAY: u8 = 4;
    pub const FROM_LXC: u8 = 5;
    pub const FROM_HOST: u8 = 7;
    pub const FROM_STACK: u8 = 8;
    pub const FROM_OVERLAY: u8 = 9;
}

/// Cilium's trace reasons.
pub struct FlowState;

impl FlowState {
    pub const NEW: u8 = 0;
    pub const ESTABLISHED: u8 = 1;
    pub const REPLY: u8 = 2;
    pub const RELATED: u8 = 3;
    pub const UNKNOWN: u8 = 5;
}

/// The kind of policy entry that decided.
pub struct MatchKind;

impl MatchKind {
    pub const NONE: u8 = 0;
    pub const L3_ONLY: u8 = 1;
    pub const L3_L4: u8 = 2;
    pub const L4_ONLY: u8 = 3;
    pub const ALL: u8 = 4;
    pub const L3_PROTO: u8 = 5;
    pub const PROTO_ONLY: u8 = 6;
    /// The bits from here on have the rule's mode of authentication, as [`crate::PolicyEntry::auth`] has it.
    pub const AUTH_SHIFT: u8 = 5;
}

/// Bits of an event.
pub struct EventFlags;

impl EventFlags {
    pub const IPV6: u8 = 1;
    pub const EGRESS: u8 = 1 << 1;
    /// The verdict was to drop the packet, but audit mode let it pass.
    pub const AUDITED: u8 = 1 << 2;
    /// The packet came encrypted, or will be encrypted before it leaves the node.
    pub const ENCRYPTED: u8 = 1 << 3;
}

/// Source files of the programs, for drop events.
#[repr(u8)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SourceFile {
    Other = 0,
    LxcIn = 1,
    LxcOut = 2,
    OverlayIn = 3,
    FromHost = 4,
    Parse = 5,
    Ct = 6,
    Policy = 7,
    Lb = 8,
    Encap = 9,
    Deliver = 10,
    Rewrite = 11,
    Nat = 12,
    NetdevIn = 13,
    NetdevOut = 14,
    Fragment = 15,
    SourcePort = 16,
    Dsr = 17,
    Egress = 18,
    HostServices = 19,
    ToProxy = 20,
    OutsideLb = 21,
    EnvoyConfig = 22,
    Encryption = 23,
    Bandwidth = 24,
    Exit = 25,
    FromUplink = 26,
}

impl SourceFile {
    /// The path of the file.
    #[must_use]
    pub const fn name(code: u8) -> &'static str {
        match code {
            1 => "lxc_in.rs",
            2 => "lxc_out.rs",
            3 => "overlay_in.rs",
            4 => "from_host.rs",
            5 => "parse.rs",
            6 => "ct.rs",
            7 => "policy.rs",
            8 => "lb.rs",
            9 => "encap.rs",
            10 => "deliver.rs",
            11 => "rewrite.rs",
            12 => "nat.rs",
            13 => "netdev_in.rs",
            14 => "netdev_out.rs",
            15 => "fragment.rs",
            16 => "source_port.rs",
            17 => "dsr.rs",
            18 => "egress.rs",
            19 => "host_services.rs",
            20 => "to_proxy.rs",
            21 => "outside_lb.rs",
            22 => "envoy_config.rs",
            23 => "encryption.rs",
            24 => "bandwidth.rs",
            25 => "exit.rs",
            26 => "from_uplink.rs",
            _ => "?",
        }
    }
}

/// One record of the ring.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Event {
    /// Monotonic nanoseconds.
    pub time: u64,
    /// [`EventKind`].
    pub kind: u8,
    /// Drop: reason code. Trace: [`TracePoint`]. Verdict: IP protocol.
    pub code: u8,
    /// The local endpoint concerned; 0 for none.
    pub endpoint: u16,
    /// Hash of the flow.
    pub hash: u32,
    /// Length of the packet.
    pub len: u32,
    /// Number of its bytes in `data`.
    pub captured: u16,
    /// The destination endpoint, if it is local.
    pub to_endpoint: u16,
    pub src_identity: u32,
    pub dst_identity: u32,
    pub ifindex: u32,
    /// Verdict: 0 if allowed, otherwise the negative drop code. Other events: 0.
    pub verdict: i32,
    /// [`FlowState`].
    pub state: u8,
    /// [`EventFlags`].
    pub flags: u8,
    /// [`MatchKind`].
    pub matched: u8,
    /// [`SourceFile`] of a drop.
    pub file: u8,
    /// Line of a drop.
    pub line: u16,
    /// Destination port of a verdict, network order.
    pub dport: u16,
    pub data: [u8; CAPTURE_BYTES],
}
layout!(Event, 176, 8);

/// The tuples of a flow. IPv4 addresses are mapped into IPv6.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Translation {
    pub before: Ct6Key,
    pub after: Ct6Key,
}
layout!(Translation, 80, 4);
