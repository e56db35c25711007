//! Lists the tracked flows, and deletes those that have expired or that belong to an address with a new owner.

use crate::{
    MapId,
    addr::Address,
    flow_cache::{self, Uncounted},
    kernel::{Kernel, KernelError, Pair, Pinned},
    sweep::sweep,
    sys,
};
use ebpf_abi::{Addr4, Addr6, CtEntry, CtFlags, CtKey, CtScope, Plain, tick_shift};
use nix::time::{ClockId, clock_getres};
use std::net::{IpAddr, SocketAddr};

/// A tracked flow in its original direction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Flow {
    pub proto: u8,
    pub scope: Scope,
    pub source: SocketAddr,
    pub destination: SocketAddr,
    /// Time left; negative when it is over.
    pub remaining_secs: i64,
    pub closing: bool,
    pub loopback: bool,
    pub rev_nat: u16,
    pub backend_id: u32,
    pub source_identity: u32,
    pub packets: u64,
    pub bytes: u64,
}

/// At which side of the local endpoint the entry was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    Out,
    In,
    Service,
    /// It names the source port that the flow was given.
    Port,
}

/// What a collection found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Collected {
    pub live: usize,
    pub deleted: usize,
}

/// Now on conntrack's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Now {
    pub tick: u32,
    /// How often the kernel ticks a second.
    pub hz: u64,
}

/// The kernel's tick rate: what the resolution of its coarse clock is.
///
/// # Errors
/// When the kernel has no such clock.
pub fn hz() -> std::io::Result<u64> {
    let resolution = clock_getres(ClockId::CLOCK_MONOTONIC_COARSE)?;
    Ok(1_000_000_000 / (resolution.tv_nsec() as u64).max(1))
}

/// Asks the kernel for its jiffies, which only a program sees.
///
/// # Errors
/// When the kernel has no coarse clock or refuses a program.
pub fn now() -> std::io::Result<Now> {
    let hz = hz()?;
    Ok(Now { tick: sys::jiffies(tick_shift(hz))?, hz })
}

/// Every flow of both families. Its counts lack the latest hits in the flow cache.
///
/// # Errors
/// The kernel's refusal.
pub fn list(kernel: &mut impl Kernel, now: Now) -> Result<Vec<Flow>, KernelError> {
    list_with(kernel, now, &Uncounted::new())
}

/// The same with exact counts, for which it reads the cache of each CPU.
///
/// # Errors
/// The kernel's refusal.
pub fn list_counted(kernel: &mut Pinned, now: Now) -> Result<Vec<Flow>, KernelError> {
    let uncounted = flow_cache::uncounted(kernel)?;
    list_with(kernel, now, &uncounted)
}

fn list_with(kernel: &mut impl Kernel, now: Now, uncounted: &Uncounted) -> Result<Vec<Flow>, KernelError> {
    let mut flows = Vec::new();
    for map in MapId::CONNTRACK {
        let read = if map.has_ipv4_flows() { flow::<Addr4> } else { flow::<Addr6> };
        flows.extend(kernel.dump(map)?.iter().filter_map(|pair| {
            let (flow, more) = (read(pair, now)?, uncounted.get(&pair.0).copied().unwrap_or_default());
            Some(Flow { packets: flow.packets + more.packets, bytes: flow.bytes + more.bytes, ..flow })
        }));
    }
    Ok(flows)
}

/// Deletes every flow with one of these addresses at either end, so that the next owner does not inherit it. Walks each
/// map once for all addresses.
///
/// # Errors
/// The kernel's refusal.
pub fn delete_flows_of(kernel: &mut impl Kernel, ips: &[IpAddr]) -> Result<usize, KernelError> {
    let mut deleted = 0;
    for map in MapId::CONNTRACK.into_iter().filter(|map| ips.iter().any(|ip| ip.is_ipv4() == map.has_ipv4_flows())) {
        let touches = if map.has_ipv4_flows() { touches::<Addr4> } else { touches::<Addr6> };
        deleted += delete_where(kernel, map, |key, _| touches(key, ips))?.deleted;
    }
    Ok(deleted)
}

/// Deletes everything.
///
/// # Errors
/// The kernel's refusal.
pub fn flush(kernel: &mut impl Kernel) -> Result<usize, KernelError> {
    let mut deleted = 0;
    for map in MapId::CONNTRACK {
        deleted += delete_where(kernel, map, |_, _| true)?.deleted;
    }
    Ok(deleted)
}

/// Deletes expired flows, to make room: the programs ignore them anyway.
///
/// # Errors
/// The kernel's refusal.
pub fn collect(kernel: &mut impl Kernel, now: Now) -> Result<Collected, KernelError> {
    let mut all = Collected::default();
    for map in MapId::CONNTRACK {
        let collected = delete_where(kernel, map, |_, entry| entry.lifetime <= now.tick)?;
        all.live += collected.live;
        all.deleted += collected.deleted;
    }
    Ok(all)
}

fn delete_where(
    kernel: &mut impl Kernel,
    map: MapId,
    condition: impl Fn(&[u8], &CtEntry) -> bool,
) -> Result<Collected, KernelError> {
    let swept = sweep(kernel, map, |key, value| read_entry(value).is_some_and(|entry| condition(key, &entry)))?;
    Ok(Collected { live: swept.kept.len(), deleted: swept.deleted.len() })
}

/// A later version only appends fields.
pub(crate) fn read_entry(value: &[u8]) -> Option<CtEntry> {
    CtEntry::from_bytes(value.get(..size_of::<CtEntry>())?)
}

fn touches<A: Address>(key: &[u8], ips: &[IpAddr]) -> bool
where
    CtKey<A>: Plain,
{
    CtKey::<A>::from_bytes(key).is_some_and(|key| ips.contains(&key.saddr.ip()) || ips.contains(&key.daddr.ip()))
}

fn flow<A: Address>((key, value): &Pair, now: Now) -> Option<Flow>
where
    CtKey<A>: Plain,
{
    let key = CtKey::<A>::from_bytes(key)?;
    let entry = read_entry(value)?;
    Some(Flow {
        proto: key.proto,
        scope: match key.scope {
            CtScope::IN => Scope::In,
            CtScope::SERVICE => Scope::Service,
            CtScope::PORT => Scope::Port,
            _ => Scope::Out,
        },
        source: SocketAddr::new(key.saddr.ip(), u16::from_be(key.sport)),
        destination: SocketAddr::new(key.daddr.ip(), u16::from_be(key.dport)),
        remaining_secs: ((i64::from(entry.lifetime) - i64::from(now.tick)) << tick_shift(now.hz)) / now.hz as i64,
        closing: entry.flags & CtFlags::CLOSED != 0,
        loopback: entry.flags & CtFlags::LOOPBACK != 0,
        rev_nat: entry.rev_nat,
        backend_id: if key.scope == CtScope::SERVICE { entry.backend_id } else { 0 },
        source_identity: entry.src_identity,
        packets: entry.packets,
        bytes: entry.bytes,
    })
}
