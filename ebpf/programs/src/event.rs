//! Events for monitors. While none is connected, the programs read one array element and write nothing.

use crate::{
    encryption,
    family::{ETH, Family},
    fault::Fault,
    maps::{CONFIG, EVENTS},
    metrics,
    packet::Packet,
    skb::{Skb, l3, opaque},
    subprogram::subprogram,
};
use aya_ebpf::{
    bindings::{__sk_buff, BPF_RB_NO_WAKEUP},
    helpers::generated::{
        bpf_get_hash_recalc, bpf_ktime_get_ns, bpf_ringbuf_reserve, bpf_ringbuf_submit, bpf_skb_load_bytes,
    },
};
use core::{ffi::c_void, mem::transmute};
use ebpf_abi::{
    CAPTURE_BYTES, ConfigCell, CtKey, Direction, EVENT_LOST, Event, EventFlags, EventKind, FlowState, Mark,
    MonitorLevel, Translation,
};

/// The values that all events of a packet have in common.
#[repr(C, align(8))]
pub struct TraceContext {
    pub src_identity: u32,
    pub dst_identity: u32,
    pub endpoint: u16,
    pub to_endpoint: u16,
    pub direction: u8,
    /// A [`FlowState`].
    pub state: u8,
    /// [`EventFlags`]: the packet's family, and what holds if it is forwarded.
    pub flags: u8,
    /// 0: no monitor is connected. Otherwise the aggregation level plus one.
    monitor: u8,
}

impl TraceContext {
    #[inline(always)]
    pub fn new(direction: u8, v6: bool) -> Self {
        let monitor = CONFIG.get(ConfigCell::Monitor as u32).map_or(0, |cell| *cell as u8);
        Self {
            src_identity: 0,
            dst_identity: 0,
            endpoint: 0,
            to_endpoint: 0,
            direction,
            state: FlowState::UNKNOWN,
            flags: if v6 { EventFlags::IPV6 } else { 0 },
            monitor,
        }
    }
}

/// What distinguishes one event of a trace from the others.
#[derive(Default)]
#[repr(C)]
struct Detail {
    kind: u8,
    code: u8,
    matched: u8,
    flags: u8,
    verdict: i32,
    dport: u16,
    line: u16,
    /// Wider than in the event, so that there is no padding.
    file: u32,
}

/// A packet enters the node's programs. Not reported from level low on.
#[inline(always)]
pub fn entered(skb: Skb, trace: &TraceContext, point: u8) {
    if trace.monitor == MonitorLevel::None as u8 + 1 {
        emit_trace(skb, trace, point);
    }
}

/// A packet is forwarded. From level medium on, reported only when conntrack says so.
#[inline(always)]
pub fn handed_on(skb: Skb, trace: &TraceContext, point: u8, report: bool) {
    if trace.monitor != 0 && (report || trace.monitor <= MonitorLevel::Low as u8 + 1) {
        emit_trace(skb, trace, point);
    }
}

#[inline(always)]
fn emit_trace(skb: Skb, trace: &TraceContext, point: u8) {
    emit(skb, trace, Detail { kind: EventKind::TRACE, code: point, ..Detail::default() });
}

#[inline(always)]
pub fn dropped(skb: Skb, trace: &TraceContext, fault: Fault) {
    if trace.monitor != 0 {
        let (line, file) = (fault.line(), fault.file().into());
        emit(skb, trace, Detail { kind: EventKind::DROP, code: fault.code(), line, file, ..Detail::default() });
    }
}

/// A policy verdict.
#[inline(always)]
pub fn verdict(
    skb: Skb,
    trace: &TraceContext,
    fault: Option<Fault>,
    matched: u8,
    audited: bool,
    proto: u8,
    dport: u16,
) {
    if trace.monitor != 0 {
        let flags = if audited { EventFlags::AUDITED } else { 0 };
        let verdict = match fault {
            Some(fault) => -i32::from(fault.code()),
            None => 0,
        };
        let detail =
            Detail { kind: EventKind::VERDICT, code: proto, matched, flags, verdict, dport, ..Detail::default() };
        emit(skb, trace, detail);
    }
}

/// A new flow is translated from [`Packet::flow`] to [`Packet::target`].
#[inline(always)]
pub fn translated<F: Family>(skb: Skb, packet: &mut Packet<F>) {
    subprogram!(translated4, translated6, emit_translation(skb, packet));
}

#[inline(always)]
fn emit_translation<F: Family>(skb: Skb, packet: &mut Packet<F>) -> bool {
    translated_at(skb.ifindex(), packet)
}

/// The same without a function of its own.
#[inline(always)]
pub fn translated_at<F: Family>(ifindex: u32, packet: &Packet<F>) -> bool {
    if !is_monitored() {
        return false;
    }
    let event = reserve(Direction::SERVICE, packet.len);
    if !event.is_null() {
        submit_translation::<F>(event, packet.len, ifindex, &packet.flow, &packet.target);
    }
    true
}

/// A socket that names a frontend gets a backend. Ask [`is_monitored`] first.
#[inline(always)]
pub fn translated_at_socket<F: Family>(before: &CtKey<F::Addr>, after: &CtKey<F::Addr>) {
    // A packet may interrupt this program, so its losses are counted in a cell that no packet uses.
    let event = reserve(0, 0);
    if !event.is_null() {
        submit_translation::<F>(event, 0, 0, before, after);
    }
}

#[inline(always)]
fn submit_translation<F: Family>(
    event: *mut Event,
    len: u32,
    ifindex: u32,
    before: &CtKey<F::Addr>,
    after: &CtKey<F::Addr>,
) {
    let widen = |&CtKey { daddr, saddr, dport, sport, proto, .. }: &CtKey<F::Addr>| CtKey {
        daddr: F::widen(daddr),
        saddr: F::widen(saddr),
        dport,
        sport,
        proto,
        scope: 0,
        rev_nat: 0,
    };
    // SAFETY: as in `emit`; the data is long enough, and aligned.
    unsafe {
        event.cast::<[u64; core::mem::offset_of!(Event, data) / 8]>().write_volatile([0; _]);
        (*event).time = bpf_ktime_get_ns();
        ((*event).kind, (*event).len, (*event).ifindex) = (EventKind::TRANSLATION, len, ifindex);
        let translation = (&raw mut (*event).data).cast::<Translation>();
        (*translation).before = widen(before);
        (*translation).after = widen(after);
        bpf_ringbuf_submit(event.cast(), BPF_RB_NO_WAKEUP.into());
    }
}

#[inline(always)]
pub fn is_monitored() -> bool {
    CONFIG.get(ConfigCell::Monitor as u32).is_some_and(|cell| *cell as u8 != 0)
}

#[inline(always)]
pub fn reports_every_packet() -> bool {
    CONFIG.get(ConfigCell::Monitor as u32).is_some_and(|cell| (*cell as u8).wrapping_sub(1) <= MonitorLevel::Low as u8)
}

/// Room in the ring; null if it is full.
#[inline(always)]
fn reserve(direction: u8, len: u32) -> *mut Event {
    // SAFETY: the size is a constant.
    let event = unsafe { bpf_ringbuf_reserve((&raw const EVENTS) as *mut c_void, size_of::<Event>() as u64, 0) };
    if event.is_null() {
        metrics::count(EVENT_LOST, direction, len);
    }
    event.cast()
}

#[inline(always)]
fn emit(skb: Skb, trace: &TraceContext, detail: Detail) {
    const { assert!(size_of::<TraceContext>() == size_of::<[u64; 2]>()) };
    // SAFETY: both are numbers without padding, and the context is aligned.
    unsafe {
        let [trace_low, trace_high] = core::ptr::from_ref(trace).cast::<[u64; 2]>().read_volatile();
        let [detail_low, detail_high] = transmute::<Detail, [u64; 2]>(detail);
        submit_event(skb.0, trace_low, trace_high, detail_low, detail_high);
    }
}

/// Global, as those of `subprogram`, because nearly every path ends here. So it takes its structures as numbers.
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn submit_event(
    skb: *mut __sk_buff,
    trace_low: u64,
    trace_high: u64,
    detail_low: u64,
    detail_high: u64,
) -> i32 {
    let skb = Skb(skb);
    // SAFETY: any bytes are a value of both.
    let trace = unsafe { transmute::<[u64; 2], TraceContext>([trace_low, trace_high]) };
    let detail = unsafe { transmute::<[u64; 2], Detail>([detail_low, detail_high]) };
    let event = reserve(trace.direction, skb.len());
    if event.is_null() {
        return 0;
    }
    let len = skb.len();
    // SAFETY: the reservation is as long as an Event and ours until it is submitted.
    unsafe {
        (*event).time = bpf_ktime_get_ns();
        (*event).kind = detail.kind;
        (*event).code = detail.code;
        (*event).endpoint = trace.endpoint;
        (*event).hash = bpf_get_hash_recalc(skb.0);
        (*event).len = len;
        (*event).to_endpoint = trace.to_endpoint;
        (*event).src_identity = trace.src_identity;
        (*event).dst_identity = trace.dst_identity;
        (*event).ifindex = skb.ifindex();
        (*event).verdict = detail.verdict;
        (*event).state = trace.state;
        (*event).flags = detail.flags
            | if detail.kind == EventKind::DROP { trace.flags & EventFlags::IPV6 } else { trace.flags }
            | if encryption::is_on() && Mark(skb.mark()).is_decrypted() { EventFlags::ENCRYPTED } else { 0 }
            | if trace.direction == Direction::EGRESS { EventFlags::EGRESS } else { 0 };
        (*event).matched = detail.matched;
        (*event).file = detail.file as u8;
        (*event).line = detail.line;
        (*event).dport = detail.dport;
        (*event).captured = 0;
        // From 1 to CAPTURE_BYTES. The compiler makes one comparison of `captured - 1` out of two of `captured`, which tells
        // verifiers before Linux 6.11 nothing about `captured`; they follow the mask and the addition.
        const { assert!(CAPTURE_BYTES.is_power_of_two()) };
        let captured = (opaque(u64::from(skb.len()).wrapping_sub(1).min(CAPTURE_BYTES as u64 - 1))
            & (CAPTURE_BYTES as u64 - 1))
            + 1;
        let mut data = (&raw mut (*event).data).cast::<u16>();
        let (mut captured, added) = (captured, ETH - l3());
        if added != 0 {
            // Readers of events expect an Ethernet header.
            data.cast::<[u16; 7]>().write_volatile([0, 0, 0, 0, 0, 0, skb.protocol() as u16]);
            data = data.add(7);
            captured = opaque(captured - 1).min(CAPTURE_BYTES as u64 - u64::from(ETH) - 1);
            captured = opaque(captured) + 1;
        }
        if bpf_skb_load_bytes(skb.0 as *const c_void, 0, data.cast(), captured as u32) == 0 {
            (*event).captured = captured as u16 + added as u16;
        }
        // A wake-up costs as much as thirty packets, so the reader polls while a monitor is connected.
        bpf_ringbuf_submit(event as *mut c_void, u64::from(BPF_RB_NO_WAKEUP));
    }
    0
}
