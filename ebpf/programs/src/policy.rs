//! The verdict on a packet of the opening side.

use crate::{
    authentication,
    ct::{self, Flow, Verdict as Decided},
    envoy_config,
    event::{self, TraceContext},
    family::Family,
    fault::{Fault, fault},
    globals::{AUDIT, FIRST_IDENTITY, LAST_IDENTITY},
    maps::POLICY,
    packet::{Packet, TCP},
    parse::Parse,
    skb::Skb,
};
use aya_ebpf::helpers::generated::bpf_map_lookup_elem;
use core::ffi::c_void;
use ebpf_abi::{
    CtScope, Direction, MatchKind, POLICY_FULL_PREFIX, PolicyEntry, PolicyKey, PolicyLpmKey, SourceFile, aggregate,
};

const FILE: SourceFile = SourceFile::Policy;

/// The entry is for an aggregate, or for any identity.
const ANY: u8 = 0x80;
const AUTH_BITS: u8 = 3 << MatchKind::AUTH_SHIFT;
const NO_ROW: u8 = 0xff;

struct Verdict {
    /// `None`: allowed.
    fault: Option<Fault>,
    /// The chosen row's L4 prefix, with `ANY` for identity 0 and with `AUTH_BITS`; or `NO_ROW`.
    row: u8,
    /// For [`Packet::redirect`].
    redirect: u16,
}

/// Checks a packet of the opening side against the policy set of the endpoint it leaves (scope OUT)
/// or reaches (IN), unless the flow's last verdict holds.
#[inline(always)]
pub fn enforce<F: Parse>(
    skb: Skb,
    trace: &TraceContext,
    packet: &mut Packet<F>,
    flow: &Flow,
    scope: u8,
    decided: &Decided,
) -> Result<(), Fault> {
    if flow.decided {
        return Ok(());
    }
    let is_listener = scope == CtScope::OUT && envoy_config::is_listener(packet, decided.remote);
    if is_listener && envoy_config::keeps_source(packet.dport) {
        packet.decision.is_steady = false;
        return Ok(());
    }
    // Nobody could name a listener's own port in a rule.
    let port = if is_listener { packet.service.port } else { packet.policy_port() };
    let peer = || if scope == CtScope::OUT { packet.daddr() } else { packet.saddr() };
    let verdict = decide::<F>(decided.set, decided.remote, peer, scope == CtScope::OUT, packet.proto, port);
    packet.redirect = verdict.redirect;
    let audited = verdict.fault.is_some() && AUDIT.load() != 0;
    // A connection to Envoy has no entry at its server's pod, so each of its packets is a new flow.
    let is_first = flow.is_new() && (scope == CtScope::OUT || verdict.redirect == 0 || packet.is_syn());
    if is_first || verdict.fault.is_some() {
        let matched = matched(skb.forget(u32::from(verdict.row)) as u8);
        event::verdict(skb, trace, verdict.fault, matched, audited, packet.proto, port);
    }
    match verdict.fault {
        Some(fault) if !audited => Err(fault),
        // A cached verdict means "pass", so a redirect has none.
        None if !flow.is_new() && verdict.redirect == 0 => {
            ct::remember(packet, scope, decided);
            Ok(())
        }
        _ => {
            packet.decision.is_steady = false;
            Ok(())
        }
    }
}

/// Checks a TCP segment that has no conntrack entry, between the identities of `trace`. Returns the port of the row's listener.
#[inline(always)]
pub fn judge<F: Parse>(skb: Skb, trace: &TraceContext, packet: &Packet<F>, port: u16) -> Result<u16, Fault> {
    let verdict = match trace.direction {
        Direction::EGRESS => decide::<F>(trace.src_identity, trace.dst_identity, || packet.daddr(), true, TCP, port),
        _ => decide::<F>(trace.dst_identity, trace.src_identity, || packet.saddr(), false, TCP, port),
    };
    let audited = verdict.fault.is_some() && AUDIT.load() != 0;
    if packet.is_syn() {
        let matched = matched(skb.forget(u32::from(verdict.row)) as u8);
        event::verdict(skb, trace, verdict.fault, matched, audited, TCP, port);
    }
    verdict.fault.filter(|_| !audited).map_or(Ok(verdict.redirect), Err)
}

/// Whether the set's endpoints reach this port of `remote` only through a proxy; or without `egress`, are reached so at theirs.
#[inline(always)]
pub fn redirects(set: u32, remote: u32, egress: bool, proto: u8, port: u16) -> bool {
    policy_rank(set, remote, u32::from(egress), u32::from(proto), u32::from(port)) as u16 != 0
}

/// Whether the set's connections to this port of `remote` go to a listener for its rules, and not to one that a rule names.
#[inline(always)]
pub fn judges_egress(set: u32, remote: u32, port: u16) -> bool {
    policy_rank(set, remote, 1, u32::from(TCP), u32::from(port)) & JUDGES_EGRESS != 0
}

#[inline(always)]
pub fn has_set(set: u32) -> bool {
    !rows_of(set).is_null()
}

#[inline(always)]
fn rows_of(set: u32) -> *mut c_void {
    // SAFETY: the map is one of maps, and the verifier knows what the lookup returns.
    unsafe { bpf_map_lookup_elem((&raw const POLICY) as *mut c_void, (&raw const set) as *mut c_void) }
}

/// The [`MatchKind`] that an event names.
#[inline(always)]
fn matched(row: u8) -> u8 {
    if row == NO_ROW {
        return MatchKind::NONE;
    }
    let kind = match row & !AUTH_BITS {
        0 => MatchKind::L3_ONLY,
        8 => MatchKind::L3_PROTO,
        ANY => MatchKind::ALL,
        specific if specific & ANY == 0 => MatchKind::L3_L4,
        row if row == ANY | 8 => MatchKind::PROTO_ONLY,
        _ => MatchKind::L4_ONLY,
    };
    kind | row & AUTH_BITS
}

#[inline(always)]
fn decide<F: Family>(
    set: u32,
    remote: u32,
    peer: impl Fn() -> F::Addr,
    egress: bool,
    proto: u8,
    dport: u16,
) -> Verdict {
    match policy_rank(set, remote, u32::from(egress), u32::from(proto), u32::from(dport)) {
        NO_SET => Verdict { fault: Some(fault!(NO_POLICY_CONFIG)), row: NO_ROW, redirect: 0 },
        0 => Verdict { fault: Some(fault!(POLICY_DENIED)), row: NO_ROW, redirect: 0 },
        rank if rank & NEEDS_PROOF != 0
            && (rank & ALWAYS_FAILS != 0 || !authentication::is_proved::<F>(remote, peer())) =>
        {
            Verdict { fault: Some(fault!(AUTH_REQUIRED)), row: row_of(rank), redirect: 0 }
        }
        rank => Verdict {
            fault: if rank & IS_DENY != 0 { Some(fault!(POLICY_DENY)) } else { None },
            row: row_of(rank),
            redirect: rank as u16,
        },
    }
}

#[inline(always)]
fn row_of(rank: u64) -> u8 {
    let auth = ((rank >> AUTH_SHIFT) as u8) << MatchKind::AUTH_SHIFT;
    auth | ((rank >> PREFIX_SHIFT) as u8 & 0x1f) | if rank & IS_EXACT != 0 { 0 } else { ANY }
}

/// A rank is a row's precedence, then the five bits of its L4 prefix, then the five bits below, then its `proxy_port`.
const PREFIX_SHIFT: u32 = 21;
const IS_EXACT: u64 = 16 << 16;
const IS_AGGREGATE: u64 = 8 << 16;
const JUDGES_EGRESS: u64 = 4 << 16;
const IS_DENY: u64 = 2 << 16;
const IS_ROW: u64 = 1 << 16;
/// Added to the highest rank, if that allows.
const AUTH_SHIFT: u32 = 60;
const NEEDS_PROOF: u64 = (PolicyEntry::AUTH_REQUIRED as u64) << AUTH_SHIFT;
const ALWAYS_FAILS: u64 = ((PolicyEntry::AUTH_ALWAYS_FAILS ^ PolicyEntry::AUTH_REQUIRED) as u64) << AUTH_SHIFT;
/// No row has this rank.
const NO_SET: u64 = IS_DENY;

/// The highest rank of three lookups: the identity itself, its aggregate, and any. So the higher precedence wins;
/// between equals the longer L4 prefix, then the first of these lookups. 0: no row matches.
///
/// On authentication the most specific rule decides that speaks of it, in whichever of the three rows.
///
/// It is a global function, which the verifier checks once for all callers.
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn policy_rank(set: u32, remote: u32, egress: u32, proto: u32, dport: u32) -> u64 {
    let rows = rows_of(set);
    if rows.is_null() {
        return NO_SET;
    }
    let mut key = PolicyLpmKey {
        prefix_len: POLICY_FULL_PREFIX,
        key: PolicyKey { identity: remote, egress: egress as u8, proto: proto as u8, dport: dport as u16 },
    };
    let mut auth = 0;
    let mut best = rank(rows, &key, IS_EXACT, &mut auth);
    key.key.identity = aggregate(remote, FIRST_IDENTITY.load(), LAST_IDENTITY.load());
    if key.key.identity != 0 {
        best = best.max(rank(rows, &key, IS_AGGREGATE, &mut auth));
        key.key.identity = 0;
    }
    best = best.max(rank(rows, &key, 0, &mut auth));
    if best & IS_DENY == 0 { best | u64::from(auth & 3) << AUTH_SHIFT } else { best }
}

#[inline(always)]
fn rank(rows: *mut c_void, key: &PolicyLpmKey, lookup: u64, auth: &mut u8) -> u64 {
    // SAFETY: `rows` came from the outer map, the key has the inner map's key size, and the row is read at once.
    let row =
        unsafe { bpf_map_lookup_elem(rows, core::ptr::from_ref(key) as *mut c_void).cast::<PolicyEntry>().as_ref() };
    let Some(row) = row else { return 0 };
    if *auth == 0 || row.auth >> 2 > *auth >> 2 {
        *auth = row.auth;
    }
    u64::from(row.precedence) << (PREFIX_SHIFT + 5)
        | u64::from(row.l4_prefix()) << PREFIX_SHIFT
        | lookup
        | u64::from(row.is_deny()) * IS_DENY
        | u64::from(row.flags & PolicyEntry::JUDGES_EGRESS != 0) * JUDGES_EGRESS
        | IS_ROW
        | u64::from(row.proxy_port)
}
