//! The core of the cache: which endpoint was told which address for which name, and until when that counts.
//!
//! Times are seconds since 1970. An address leaves only in [`Cache::sweep`], which knows the open flows, or at a limit.

mod addresses;
mod of_endpoint;
mod patterns;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::net::IpAddr;
use std::sync::Arc;

use model::{EndpointId, NamePattern};

use self::addresses::Addresses;
use self::of_endpoint::{Lease, OfEndpoint};
use self::patterns::Patterns;
use crate::message::Resolved;

/// How long an address stays after its time to live. Answers with a time of 0 exist, and programs keep answers longer
/// than they may: Java for 30 s.
const LINGER_SECS: u64 = 60;
/// The cap that RFC 8767 recommends: 7 days.
const MAX_TTL_SECS: u32 = 604_800;
/// Pairs of name and address that one endpoint may have, apart from those that are kept for open flows.
const MAX_PER_ENDPOINT: usize = 20_000;
/// Pairs of the whole node. They fill at most 40 % of the kernel's ipcache.
const MAX_TOTAL: usize = 200_000;

/// The options of the cache.
#[derive(Debug, Clone, Copy)]
pub struct CacheOptions {
    pub min_ttl_secs: u32,
    /// Addresses of one name for one endpoint.
    pub max_per_name: usize,
    /// Addresses of one endpoint that are kept only because flows may use them.
    pub max_deferred: usize,
    /// How long an address stays after its last flow.
    pub idle_grace_secs: u64,
}

/// Why an address is in the cache. At a limit, the lower ones leave first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum State {
    /// Newer addresses have taken its place. It stays until the next sweep shows whether a flow uses it.
    Displaced,
    /// An answer named it.
    Answered,
    /// It has expired or was displaced, but a flow uses it.
    InUse,
}

/// One address of one name, as one endpoint was told it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lookup {
    pub endpoint: EndpointId,
    pub name: Arc<str>,
    pub address: IpAddr,
    /// When the answer came.
    pub at_secs: u64,
    /// After the minimum was applied.
    pub ttl_secs: u32,
    pub state: State,
}

pub(crate) struct Cache {
    options: CacheOptions,
    patterns: Patterns,
    endpoints: BTreeMap<EndpointId, OfEndpoint>,
    addresses: Addresses,
}

// === impl Cache ===

impl Cache {
    pub(crate) fn new(options: CacheOptions) -> Self {
        Self { options, patterns: Patterns::default(), endpoints: BTreeMap::new(), addresses: Addresses::default() }
    }

    /// Notes an answer. Returns the patterns that its name matches.
    pub(crate) fn learn(
        &mut self,
        now: u64,
        endpoint: EndpointId,
        name: &str,
        found: &[Resolved],
    ) -> Arc<[NamePattern]> {
        let leases = found.iter().map(|found| {
            let ttl_secs = found.ttl_secs.min(MAX_TTL_SECS).max(self.options.min_ttl_secs);
            let keep_until = now + u64::from(ttl_secs) + LINGER_SECS;
            (found.address, Lease { at_secs: now, ttl_secs, keep_until, state: State::Answered })
        });
        let of_endpoint = self.endpoints.entry(endpoint).or_default();
        let patterns = of_endpoint.insert(name, leases, &self.patterns, &mut self.addresses);
        of_endpoint.limit(name, &self.options, &mut self.addresses);
        while self.addresses.pairs() > MAX_TOTAL
            && let Some(largest) = self.endpoints.values_mut().max_by_key(|of_endpoint| of_endpoint.len())
        {
            largest.shrink(&mut self.addresses);
        }
        patterns
    }

    /// Takes over a lookup of an earlier agent. That agent may have refreshed it after its last save, so it lingers anew.
    pub(crate) fn restore(&mut self, now: u64, lookup: &Lookup) {
        // The host's clock may have been set back.
        let (at_secs, ttl_secs, state) = (lookup.at_secs.min(now), lookup.ttl_secs, lookup.state);
        let expires = if state == State::Answered { at_secs + u64::from(ttl_secs) } else { now };
        let lease = Lease { at_secs, ttl_secs, keep_until: expires.max(now) + LINGER_SECS, state };
        let of_endpoint = self.endpoints.entry(lookup.endpoint).or_default();
        of_endpoint.insert(&lookup.name, [(lookup.address, lease)].into_iter(), &self.patterns, &mut self.addresses);
    }

    /// Replaces the `toFQDNs` patterns. New ones apply to the names that are cached already.
    pub(crate) fn set_patterns(&mut self, patterns: BTreeSet<NamePattern>) {
        if patterns == self.patterns.all {
            return;
        }
        let added = Patterns::new(patterns.difference(&self.patterns.all).cloned().collect());
        for of_endpoint in self.endpoints.values_mut() {
            of_endpoint.match_again(&patterns, &added, &mut self.addresses);
        }
        self.patterns = Patterns::new(patterns);
    }

    /// Whether a sweep could change anything. Listing the flows for it is expensive.
    pub(crate) fn is_sweep_due(&self, now: u64) -> bool {
        self.endpoints.values().flat_map(OfEndpoint::leases).any(|(.., lease)| !lease.is_valid(now))
    }

    /// Removes what has expired, unless it is `in_use`. Returns how many pairs of name and address went.
    pub(crate) fn sweep(&mut self, now: u64, in_use: &HashSet<IpAddr>) -> usize {
        let grace = self.options.idle_grace_secs;
        let removed = self.retain(|_, address, lease| {
            if !in_use.contains(&address) {
                return now < lease.keep_until;
            }
            lease.keep_until = lease.keep_until.max(now + grace);
            if !lease.is_valid(now) {
                lease.state = State::InUse;
            }
            true
        });
        for of_endpoint in self.endpoints.values_mut() {
            of_endpoint.limit_deferred(self.options.max_deferred, &mut self.addresses);
        }
        removed
    }

    /// Removes the names that match, also if flows use their addresses. Returns how many pairs went.
    pub(crate) fn forget(&mut self, pattern: Option<&NamePattern>) -> usize {
        self.retain(|name, _, _| pattern.is_some_and(|pattern| !pattern.matches(name)))
    }

    /// The addresses whose patterns may have changed since the last call, with the sorted patterns that they have now.
    pub(crate) fn take_changes(&mut self) -> Vec<(IpAddr, Vec<NamePattern>)> {
        self.addresses.take_changes()
    }

    /// By endpoint, name and address.
    pub(crate) fn lookups(&self) -> impl Iterator<Item = Lookup> {
        self.endpoints.iter().flat_map(|(&endpoint, of_endpoint)| {
            of_endpoint.leases().map(move |(name, address, &Lease { at_secs, ttl_secs, state, .. })| Lookup {
                endpoint,
                name: Arc::clone(name),
                address,
                at_secs,
                ttl_secs,
                state,
            })
        })
    }

    pub(crate) fn patterns(&self) -> usize {
        self.patterns.all.len()
    }

    fn retain(&mut self, mut keep: impl FnMut(&str, IpAddr, &mut Lease) -> bool) -> usize {
        let before = self.addresses.pairs();
        self.endpoints.retain(|_, of_endpoint| {
            of_endpoint.retain(&mut self.addresses, &mut keep);
            of_endpoint.len() > 0
        });
        before - self.addresses.pairs()
    }
}
