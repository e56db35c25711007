//! Deletes translated flows that have expired, or that belong to an address with a new owner.

use crate::{
    MapId,
    addr::Address,
    conntrack::Now,
    kernel::{Kernel, KernelError},
};
use ebpf_abi::{Addr4, Addr6, CtKey, NatEntry, Plain};
use std::net::IpAddr;

/// Deletes expired entries; how many there were.
///
/// # Errors
/// The kernel's refusal.
pub fn collect(kernel: &mut impl Kernel, now: Now) -> Result<usize, KernelError> {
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
    delete_where(kernel, &|ends, _| ends.iter().any(|ip| ips.contains(ip)))
}

/// Decides by the addresses of an entry, and the tick at which it expires.
type Condition<'a> = &'a dyn Fn([IpAddr; 4], u32) -> bool;

fn delete_where(kernel: &mut impl Kernel, condition: Condition<'_>) -> Result<usize, KernelError> {
    Ok(delete_from::<Addr4>(kernel, MapId::Nat4, condition)? + delete_from::<Addr6>(kernel, MapId::Nat6, condition)?)
}

fn delete_from<A: Address>(kernel: &mut impl Kernel, map: MapId, condition: Condition<'_>) -> Result<usize, KernelError>
where
    CtKey<A>: Plain,
    NatEntry<A>: Plain,
{
    let doomed = |(key, value): (Vec<u8>, Vec<u8>)| {
        let (from, NatEntry { to, lifetime, .. }) = (CtKey::<A>::from_bytes(&key)?, NatEntry::<A>::from_bytes(&value)?);
        condition([from.saddr, from.daddr, to.saddr, to.daddr].map(A::ip), lifetime).then_some(key)
    };
    let keys: Vec<_> = kernel.dump(map)?.into_iter().filter_map(doomed).collect();
    if !keys.is_empty() {
        kernel.delete(map, &keys)?;
    }
    Ok(keys.len())
}
