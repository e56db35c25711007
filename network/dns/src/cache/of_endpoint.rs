//! The part of the cache that one endpoint has filled. Limits apply to it, so a pod displaces only its own names.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use model::NamePattern;

use super::patterns::Patterns;
use super::{Addresses, CacheOptions, MAX_PER_ENDPOINT, State};

/// How long an address counts for a name.
#[derive(Clone, Copy)]
pub(super) struct Lease {
    pub(super) at_secs: u64,
    pub(super) ttl_secs: u32,
    /// No sweep removes it earlier.
    pub(super) keep_until: u64,
    pub(super) state: State,
}

#[derive(Default)]
pub(super) struct OfEndpoint {
    names: BTreeMap<Arc<str>, Name>,
    /// Leases in the state `Answered`.
    answered: usize,
    /// All others.
    deferred: usize,
}

struct Name {
    patterns: Arc<[NamePattern]>,
    leases: BTreeMap<IpAddr, Lease>,
}

impl Lease {
    pub(super) fn is_valid(&self, now: u64) -> bool {
        self.is_answered() && now < self.expires()
    }

    fn is_answered(&self) -> bool {
        self.state == State::Answered
    }

    fn expires(&self) -> u64 {
        self.at_secs + u64::from(self.ttl_secs)
    }

    fn displace(&mut self) {
        (self.state, self.keep_until) = (State::Displaced, self.at_secs);
    }
}

impl OfEndpoint {
    /// Returns the patterns of the name.
    pub(super) fn insert(
        &mut self,
        name: &str,
        leases: impl Iterator<Item = (IpAddr, Lease)>,
        patterns: &Patterns,
        addresses: &mut Addresses,
    ) -> Arc<[NamePattern]> {
        if !self.names.contains_key(name) {
            let patterns = patterns.matching(name).into();
            self.names.insert(name.into(), Name { patterns, leases: BTreeMap::new() });
        }
        let entry = self.names.get_mut(name).expect("it was inserted above");
        for (address, mut lease) in leases {
            match entry.leases.get(&address) {
                None => addresses.add(address, &entry.patterns),
                // The pod may still use the earlier answer.
                Some(old) if old.is_answered() && old.expires() > lease.expires() => continue,
                Some(old) => {
                    lease.keep_until = lease.keep_until.max(old.keep_until);
                    *(if old.is_answered() { &mut self.answered } else { &mut self.deferred }) -= 1;
                }
            }
            *(if lease.is_answered() { &mut self.answered } else { &mut self.deferred }) += 1;
            entry.leases.insert(address, lease);
        }
        Arc::clone(&entry.patterns)
    }

    /// Applies the limits after `name` got addresses. Those from the oldest answers are displaced first.
    pub(super) fn limit(&mut self, name: &str, options: &CacheOptions, addresses: &mut Addresses) {
        if let Some(entry) = self.names.get_mut(name).filter(|entry| entry.leases.len() > options.max_per_name) {
            let mut answered: Vec<_> = entry.leases.values_mut().filter(|lease| lease.is_answered()).collect();
            let excess = answered.len().saturating_sub(options.max_per_name);
            answered.sort_by_key(|lease| lease.at_secs);
            answered.into_iter().take(excess).for_each(Lease::displace);
            (self.answered, self.deferred) = (self.answered - excess, self.deferred + excess);
        }
        if self.answered > MAX_PER_ENDPOINT {
            let excess = self.answered - with_room(MAX_PER_ENDPOINT);
            self.least_needed(Lease::is_answered).take(excess).for_each(Lease::displace);
            (self.answered, self.deferred) = (self.answered - excess, self.deferred + excess);
        }
        self.limit_deferred(options.max_deferred, addresses);
    }

    pub(super) fn limit_deferred(&mut self, max: usize, addresses: &mut Addresses) {
        if self.deferred > max {
            self.remove(self.deferred - with_room(max), |lease| !lease.is_answered(), addresses);
        }
    }

    /// Makes room for other endpoints.
    pub(super) fn shrink(&mut self, addresses: &mut Addresses) {
        self.remove(self.len().div_ceil(10), |_| true, addresses);
    }

    /// Gives each name its patterns among `all`, of which only `added` are new.
    pub(super) fn match_again(&mut self, all: &BTreeSet<NamePattern>, added: &Patterns, addresses: &mut Addresses) {
        for (name, entry) in &mut self.names {
            let kept = entry.patterns.iter().filter(|pattern| all.contains(pattern));
            let patterns: Vec<_> = kept.cloned().chain(added.matching(name)).collect();
            if *patterns != *entry.patterns {
                for address in entry.leases.keys() {
                    addresses.add(*address, &patterns);
                    addresses.remove(*address, &entry.patterns);
                }
                entry.patterns = patterns.into();
            }
        }
    }

    pub(super) fn retain(&mut self, addresses: &mut Addresses, mut keep: impl FnMut(&str, IpAddr, &mut Lease) -> bool) {
        (self.answered, self.deferred) = (0, 0);
        self.names.retain(|name, entry| {
            entry.leases.retain(|address, lease| {
                let is_kept = keep(name, *address, lease);
                match (is_kept, lease.is_answered()) {
                    (true, true) => self.answered += 1,
                    (true, false) => self.deferred += 1,
                    (false, _) => addresses.remove(*address, &entry.patterns),
                }
                is_kept
            });
            !entry.leases.is_empty()
        });
    }

    pub(super) fn leases(&self) -> impl Iterator<Item = (&Arc<str>, IpAddr, &Lease)> {
        self.names.iter().flat_map(|(name, entry)| entry.leases.iter().map(move |(ip, lease)| (name, *ip, lease)))
    }

    pub(super) fn len(&self) -> usize {
        self.answered + self.deferred
    }

    fn remove(&mut self, count: usize, among: fn(&Lease) -> bool, addresses: &mut Addresses) {
        /// No other lease is kept that long.
        const REMOVED: u64 = u64::MAX;
        self.least_needed(among).take(count).for_each(|lease| lease.keep_until = REMOVED);
        self.retain(addresses, |_, _, lease| lease.keep_until != REMOVED);
    }

    /// Names that no policy selects come first, then by state, then the oldest answers.
    fn least_needed(&mut self, among: fn(&Lease) -> bool) -> impl Iterator<Item = &mut Lease> {
        let leases = self.names.values_mut().flat_map(|Name { patterns, leases }| {
            leases.values_mut().filter(|lease| among(lease)).map(|lease| (!patterns.is_empty(), lease))
        });
        let mut leases: Vec<_> = leases.collect();
        leases.sort_by_key(|(is_selected, lease)| (*is_selected, lease.state, lease.at_secs));
        leases.into_iter().map(|(_, lease)| lease)
    }
}

/// A limit is undercut by a tenth, so that not every answer sorts all leases.
fn with_room(max: usize) -> usize {
    max - max / 10
}
