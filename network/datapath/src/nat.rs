//! Deletes translated flows that have expired, or that belong to an address with a new owner.

use crate::{
    MapId,
    addr::Address,
    conntrack::{Collected, Now},
    kernel::{Kernel, KernelError},
    sweep::sweep,
};
use ebpf_abi::{Addr4, Addr6, CtKey, CtScope, NatEntry, Plain};
use std::net::IpAddr;

/// What a collection found: for IPv4 and IPv6, each of packets that leave and of those that enter.
pub type NatCollected = [[Collected; 2]; 2];

/// Deletes expired entries.
///
/// # Errors
/// The kernel's refusal.
pub fn collect(kernel: &mut impl Kernel, now: Now) -> Result<NatCollected, KernelError> {
    delete_where(kernel, &|_, lifetime| lifetime <= now.tick)
}

/// Deletes both directions of every flow that has one of these addresses, before or after its translation.
///
/// # Errors
/// The kernel's refusal.
pub fn delete_flows_of(kernel: &mut impl Kernel, ips: &[IpAddr]) -> Result<usize, KernelError> {
    if ips.is_empty() {
        return Ok(0);
    }
    let found = delete_where(kernel, &|ends, _| ends.iter().any(|ip| ips.contains(ip)))?;
    Ok(found.as_flattened().iter().map(|part| part.deleted).sum())
}

/// The same for addresses that the node has lost, but not for TCP: a connection may go on if its address comes back. Other flows
/// would never end, and get another address now.
///
/// # Errors
/// The kernel's refusal.
pub(crate) fn delete_datagram_flows_of(kernel: &mut impl Kernel, ips: &[IpAddr]) -> Result<(), KernelError> {
    let (condition, mut found) = (|ends: [IpAddr; 4], _| ends.iter().any(|end| ips.contains(end)), Default::default());
    delete_from::<Addr4>(kernel, MapId::NatAny4, &condition, &mut found)?;
    delete_from::<Addr6>(kernel, MapId::NatAny6, &condition, &mut found)
}

/// Decides by the addresses of an entry, and the tick at which it expires.
type Condition<'a> = &'a dyn Fn([IpAddr; 4], u32) -> bool;

fn delete_where(kernel: &mut impl Kernel, condition: Condition<'_>) -> Result<NatCollected, KernelError> {
    let mut found = NatCollected::default();
    for map in MapId::NAT {
        match map.has_ipv4_flows() {
            true => delete_from::<Addr4>(kernel, map, condition, &mut found[0])?,
            false => delete_from::<Addr6>(kernel, map, condition, &mut found[1])?,
        }
    }
    Ok(found)
}

fn delete_from<A: Address>(
    kernel: &mut impl Kernel,
    map: MapId,
    condition: Condition<'_>,
    found: &mut [Collected; 2],
) -> Result<(), KernelError>
where
    CtKey<A>: Plain,
    NatEntry<A>: Plain,
{
    let is_over = |key: &[u8], value: &[u8]| {
        CtKey::<A>::from_bytes(key).zip(NatEntry::<A>::from_bytes(value)).is_some_and(|(from, entry)| {
            condition([from.saddr, from.daddr, entry.to.saddr, entry.to.daddr].map(A::ip), entry.lifetime)
        })
    };
    let direction = |key: &[u8]| usize::from(CtKey::<A>::from_bytes(key).is_some_and(|key| key.scope == CtScope::IN));
    let swept = sweep(kernel, map, is_over)?;
    swept.kept.iter().for_each(|key| found[direction(key)].live += 1);
    swept.deleted.iter().for_each(|key| found[direction(key)].deleted += 1);
    Ok(())
}
