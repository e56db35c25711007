//! Frontends, each with one of a few values. The least value is found without a pass over them, because one backend or one
//! address may have tens of thousands.

use model::L3n4Addr;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub(super) struct Tally<V>(BTreeMap<V, BTreeSet<L3n4Addr>>);

impl<V: Ord + Copy> Tally<V> {
    /// Gives a frontend its value, or removes it.
    pub(super) fn set(&mut self, frontend: L3n4Addr, value: Option<V>) {
        self.0.retain(|_, frontends| !(frontends.remove(&frontend) && frontends.is_empty()));
        if let Some(value) = value {
            self.0.entry(value).or_default().insert(frontend);
        }
    }

    pub(super) fn least(&self) -> Option<V> {
        self.0.keys().next().copied()
    }
}
