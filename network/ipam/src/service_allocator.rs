//! Decides which Service gets which address, and when an address is free again.
//!
//! An address follows from the Service's name wherever it is free, so a Service that was away, or whose store was lost, gets
//! its old one back. It is given to no other before its Service has been gone for [`RELEASE_DELAY`]: clients may still send to it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use model::{IpFamily, Prefix, ServiceName};

use crate::ServiceRange;
use crate::cluster_pool::overlap;

/// How long the address of a Service that is gone belongs to it: longer than resolvers and clients remember it.
pub const RELEASE_DELAY: Duration = Duration::from_secs(300);

/// What the allocator decides by: the cluster's Services, and what is in the store.
#[derive(Debug, Clone, Default)]
pub struct ServiceState {
    /// The id of the store that it was read from.
    pub cluster_id: u64,
    /// And the store's revision.
    pub revision: i64,
    /// What addresses are handed out of, one of a family at most.
    pub ranges: Vec<ServiceRange>,
    /// Every Service that there is.
    pub services: BTreeSet<ServiceName>,
    /// Those that want an address, with the families that they want it of.
    pub wanting: BTreeMap<ServiceName, Vec<IpFamily>>,
    /// Objects were refused: a Service that was never seen may be among them.
    pub incomplete: bool,
    /// Addresses that Services name.
    pub written: BTreeSet<IpAddr>,
    /// Addresses of pods and nodes: an agent could not tell such a Service from them.
    pub in_use: Vec<Prefix>,
    /// What was handed out.
    pub assigned: BTreeMap<ServiceName, Vec<IpAddr>>,
}

/// What the caller must write, or report.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ServiceDecision {
    /// These are the Service's addresses from now on.
    Assign(ServiceName, Vec<IpAddr>),
    /// Others may have its addresses.
    Release(ServiceName),
    /// It lacks an address of this family: none is left, or there is no range.
    Lacks(ServiceName, IpFamily),
    /// It keeps this address, which is not in the range.
    Outside(ServiceName, IpAddr),
    /// It keeps this address, which a pod or a node may have by now.
    Shared(ServiceName, IpAddr),
}

/// Hands out the addresses of a cluster's Services.
#[derive(Debug, Default)]
pub struct ServiceAllocator {
    /// Since when a Service with addresses has not wanted them.
    gone: BTreeMap<ServiceName, Instant>,
    /// What Services had, for when the store forgets.
    known: BTreeMap<ServiceName, Vec<IpAddr>>,
    /// Services that were read: an object that is refused later on stays in force, so these are gone when they are not there.
    met: BTreeSet<ServiceName>,
    store: (u64, i64),
}

/// Addresses that nobody can be given.
struct Taken {
    ips: BTreeSet<IpAddr>,
    /// Of pods and nodes, as far as Services could have them.
    prefixes: Vec<Prefix>,
}

// === impl ServiceAllocator ===

impl ServiceAllocator {
    /// What must be done now; all of it fits together.
    pub fn plan(&mut self, now: Instant, seen: &ServiceState) -> Vec<ServiceDecision> {
        self.remember(seen);
        let mut decisions = self.release(now, seen);
        let reaches = |other: &&Prefix| seen.ranges.iter().any(|range| overlap(range.prefix(), **other));
        let mut taken = Taken {
            ips: seen.written.iter().chain(seen.assigned.values().flatten()).copied().collect(),
            // Nearly always none, however many nodes there are.
            prefixes: seen.in_use.iter().filter(reaches).copied().collect(),
        };
        // Before anybody new is looked at, those whom the store forgot have theirs again.
        let held: Vec<_> = seen.wanting.keys().map(|name| self.held(name, seen, &mut taken)).collect();
        for ((name, families), mut ips) in seen.wanting.iter().zip(held) {
            for family in families {
                if ips.iter().any(|ip| IpFamily::of(*ip) == *family) {
                    continue;
                }
                match seen.range(*family).and_then(|range| taken.free(range, name)) {
                    Some(ip) => ips.push(ip),
                    None => decisions.push(ServiceDecision::Lacks(name.clone(), *family)),
                }
            }
            for ip in &ips {
                if seen.range(IpFamily::of(*ip)).is_some_and(|range| !range.prefix().contains(*ip)) {
                    decisions.push(ServiceDecision::Outside(name.clone(), *ip));
                }
                if taken.prefixes.iter().any(|prefix| prefix.contains(*ip)) {
                    decisions.push(ServiceDecision::Shared(name.clone(), *ip));
                }
            }
            if !ips.is_empty() && seen.assigned.get(name) != Some(&ips) {
                decisions.push(ServiceDecision::Assign(name.clone(), ips));
            }
        }
        decisions
    }

    fn remember(&mut self, seen: &ServiceState) {
        if seen.cluster_id != self.store.0 || seen.revision < self.store.1 {
            // Who rests in another store says nothing about this one.
            self.gone.clear();
        }
        self.store = (seen.cluster_id, seen.revision);
        self.met.extend(seen.services.iter().cloned());
        self.met.retain(|name| seen.services.contains(name) || seen.assigned.contains_key(name));
        let assigned = seen.assigned.iter().filter(|(_, ips)| !ips.is_empty());
        self.known.extend(assigned.map(|(name, ips)| (name.clone(), ips.clone())));
        self.known.retain(|name, _| seen.wanting.contains_key(name) || seen.assigned.contains_key(name));
    }

    /// What a Service has, or had before the store forgot it.
    fn held(&self, name: &ServiceName, seen: &ServiceState, taken: &mut Taken) -> Vec<IpAddr> {
        match seen.assigned.get(name).filter(|ips| !ips.is_empty()) {
            Some(ips) => ips.clone(),
            None => self.known.get(name).into_iter().flatten().copied().filter(|ip| taken.take(*ip)).collect(),
        }
    }

    /// Those that have been gone for long enough. None is gone while there is no Service at all: a directory that was not
    /// mounted is empty, too.
    fn release(&mut self, now: Instant, seen: &ServiceState) -> Vec<ServiceDecision> {
        let is_gone = |name: &ServiceName| {
            let proven = seen.services.contains(name) || self.met.contains(name) || !seen.incomplete;
            !seen.wanting.contains_key(name) && proven && !seen.services.is_empty()
        };
        let gone: BTreeSet<&ServiceName> = seen.assigned.keys().filter(|name| is_gone(name)).collect();
        self.gone.retain(|name, _| gone.contains(name));
        let mut decisions = Vec::new();
        for name in gone {
            let since = *self.gone.entry(name.clone()).or_insert(now);
            if now.saturating_duration_since(since) >= RELEASE_DELAY {
                decisions.push(ServiceDecision::Release(name.clone()));
            }
        }
        decisions
    }
}

// === impl Taken ===

impl Taken {
    /// Takes this address; false when somebody has it.
    fn take(&mut self, ip: IpAddr) -> bool {
        !self.prefixes.iter().any(|prefix| prefix.contains(ip)) && self.ips.insert(ip)
    }

    /// Takes the address that follows from the name, or the next free one.
    fn free(&mut self, range: ServiceRange, name: &ServiceName) -> Option<IpAddr> {
        let start = u128::from(hash(name)) % range.capacity();
        let scan = |from: u128, to: u128| {
            let mut index = from;
            while index < to {
                let ip = range.at(index);
                match self.prefixes.iter().find(|prefix| prefix.contains(ip)) {
                    Some(prefix) => index = range.behind(*prefix),
                    None if self.ips.contains(&ip) => index += 1,
                    None => return Some(ip),
                }
            }
            None
        };
        let found = scan(start, range.capacity()).or_else(|| scan(0, start));
        self.ips.extend(found);
        found
    }
}

// === impl ServiceState ===

impl ServiceState {
    fn range(&self, family: IpFamily) -> Option<ServiceRange> {
        self.ranges.iter().copied().find(|range| range.family() == family)
    }
}

/// FNV-1a with a last step that mixes its high bits into the low ones. Not the standard library's: that may change with a
/// release, and addresses would with it.
fn hash(name: &ServiceName) -> u64 {
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    let hash = name.to_string().bytes().fold(0xcbf2_9ce4_8422_2325, step);
    hash ^ (hash >> 32)
}

impl fmt::Display for ServiceDecision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Assign(name, ips) => {
                write!(f, "{name} has {}", ips.iter().map(ToString::to_string).collect::<Vec<_>>().join(" and "))
            }
            Self::Release(name) => write!(f, "{name} is gone, and its addresses are free again"),
            Self::Lacks(name, family) => write!(f, "{name} lacks an {family} address"),
            Self::Outside(name, ip) => write!(f, "{name} keeps {ip}, which is outside the range"),
            Self::Shared(name, ip) => write!(f, "{name} keeps {ip}, which a pod or a node may have"),
        }
    }
}

#[cfg(test)]
mod tests;
