//! Frontends, each with one of a few values. The least value is found without a pass over them, because one backend or one
//! address may have tens of thousands.

use model::L3n4Addr;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub(super) struct Tally<V> {
    /// Most have only this one, which needs no allocation.
    one: Option<(L3n4Addr, V)>,
    others: BTreeMap<V, BTreeSet<L3n4Addr>>,
}

impl<V: Ord + Copy> Tally<V> {
    /// Gives a frontend its value, or removes it.
    pub(super) fn set(&mut self, frontend: L3n4Addr, value: Option<V>) {
        self.one.take_if(|(one, _)| *one == frontend);
        self.others.retain(|_, frontends| !(frontends.remove(&frontend) && frontends.is_empty()));
        match (value, self.one) {
            (None, _) => {}
            (Some(value), None) => self.one = Some((frontend, value)),
            (Some(value), Some(_)) => drop(self.others.entry(value).or_default().insert(frontend)),
        }
    }

    pub(super) fn least(&self) -> Option<V> {
        self.others.keys().next().copied().into_iter().chain(self.one.map(|(_, value)| value)).min()
    }
}
