//! The rows that lead pods to egress gateways.

use crate::{
    MapId, addr,
    kernel::{Kernel, KernelError},
    plan,
};
use ebpf_abi::{EgressEntry, EgressKey, LpmKey, Plain};
use model::Prefix;
use std::{collections::BTreeMap, net::IpAddr};

/// By a pod's address and a range of the same family. The longest range counts.
pub type Routes = BTreeMap<(IpAddr, Prefix), Route>;

/// How a pod's packets leave the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// Not at all, because the gateway is missing.
    Drop,
    /// As without a policy.
    Excluded,
    /// Through the node with this address.
    Via(IpAddr),
    /// From this node. Without a device, the host's routes choose one.
    Here { source: IpAddr, ifindex: Option<u32> },
}

/// Makes the map hold these routes and no others.
///
/// # Errors
/// The kernel's refusal.
pub fn write(kernel: &mut impl Kernel, routes: &Routes) -> Result<(), KernelError> {
    let row = |((pod, range), route): (&(IpAddr, Prefix), &Route)| {
        let key = EgressKey { pod: addr::widen(*pod), destination: addr::widen(range.addr()) };
        let key = LpmKey { prefix_len: EgressKey::BITS - addr::host_bits(*range), addr: key };
        let (action, ip, ifindex) = match *route {
            Route::Drop => (EgressEntry::DROP, None, None),
            Route::Excluded => (EgressEntry::EXCLUDED, None, None),
            Route::Via(node) => (EgressEntry::VIA, Some(node), None),
            Route::Here { source, ifindex } => (EgressEntry::HERE, Some(source), ifindex),
        };
        let entry =
            EgressEntry { action, ifindex: ifindex.unwrap_or(0), addr: ip.map(addr::widen).unwrap_or_default() };
        (key.as_bytes().to_vec(), entry.as_bytes().to_vec())
    };
    plan::replace(kernel, MapId::Egress, &routes.iter().map(row).collect())
}
