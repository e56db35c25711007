//! The patterns of each cached address. Several names and endpoints may give an address the same pattern, so they are
//! counted.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;

use model::NamePattern;

#[derive(Default)]
pub(super) struct Addresses {
    patterns: HashMap<IpAddr, BTreeMap<NamePattern, usize>>,
    changed: BTreeSet<IpAddr>,
    /// Pairs of name and address, with or without patterns.
    pairs: usize,
}

impl Addresses {
    /// One more name with these patterns has the address.
    pub(super) fn add(&mut self, address: IpAddr, patterns: &[NamePattern]) {
        self.pairs += 1;
        for pattern in patterns {
            let count = self.patterns.entry(address).or_default().entry(pattern.clone()).or_default();
            *count += 1;
            if *count == 1 {
                self.changed.insert(address);
            }
        }
    }

    /// Undoes [`Self::add`].
    pub(super) fn remove(&mut self, address: IpAddr, patterns: &[NamePattern]) {
        self.pairs -= 1;
        let Some(counts) = self.patterns.get_mut(&address) else { return };
        for pattern in patterns {
            let count = counts.get_mut(pattern).expect("it was added with these patterns");
            *count -= 1;
            if *count == 0 {
                counts.remove(pattern);
                self.changed.insert(address);
            }
        }
        if counts.is_empty() {
            self.patterns.remove(&address);
        }
    }

    pub(super) fn pairs(&self) -> usize {
        self.pairs
    }

    pub(super) fn take_changes(&mut self) -> Vec<(IpAddr, Vec<NamePattern>)> {
        let patterns = |address| self.patterns.get(&address).into_iter().flat_map(BTreeMap::keys).cloned().collect();
        std::mem::take(&mut self.changed).into_iter().map(|address| (address, patterns(address))).collect()
    }
}
