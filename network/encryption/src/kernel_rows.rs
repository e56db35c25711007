//! A copy of some of the kernel's state, so that a round writes only what differs.

use std::collections::{BTreeMap, BTreeSet};

pub(crate) struct KernelRows<K, V> {
    pub(crate) rows: BTreeMap<K, V>,
    /// Rows of an earlier agent that this one has not asked for yet. They may be of a cluster that is not read yet.
    /// `None` before the first reading.
    inherited: Option<BTreeSet<K>>,
}

/// What to write, and what to delete.
pub(crate) struct Steps<K, V> {
    pub(crate) put: Vec<(K, V)>,
    pub(crate) delete: Vec<K>,
}

impl<K, V> Default for KernelRows<K, V> {
    fn default() -> Self {
        Self { rows: BTreeMap::new(), inherited: None }
    }
}

impl<K: Ord + Clone, V: PartialEq + Clone> KernelRows<K, V> {
    pub(crate) fn read(&mut self, rows: BTreeMap<K, V>) {
        self.inherited.get_or_insert_with(|| rows.keys().cloned().collect());
        self.rows = rows;
    }

    /// Lets rows of an earlier agent go at once if they are not wanted, because no unread cluster can ask for them.
    pub(crate) fn disown(&mut self, is_decided: impl Fn(&K, &V) -> bool) {
        let Some(inherited) = &mut self.inherited else { return };
        inherited.retain(|key| !self.rows.get(key).is_some_and(|value| is_decided(key, value)));
    }

    /// Takes the steps for done. If one of them fails, read the kernel again.
    pub(crate) fn steps(&mut self, wanted: &BTreeMap<K, V>, is_complete: bool) -> Steps<K, V> {
        let inherited = self.inherited.get_or_insert_default();
        inherited.retain(|key| !is_complete && !wanted.contains_key(key));
        let differs = |(key, value): &(&K, &V)| self.rows.get(key) != Some(value);
        let put: Vec<_> = wanted.iter().filter(differs).map(|(key, value)| (key.clone(), value.clone())).collect();
        let gone = self.rows.extract_if(.., |key, _| !wanted.contains_key(key) && !inherited.contains(key));
        let delete = gone.map(|(key, _)| key).collect();
        self.rows.extend(put.iter().cloned());
        Steps { put, delete }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Cilium's issue 31979: a restart removed the addresses that it had not learnt again yet.
    #[test]
    fn rows_of_an_earlier_agent_stay_until_all_nodes_are_known() {
        let mut kernel = KernelRows::default();
        kernel.read([(1, 'a'), (2, 'b'), (3, 'c')].into());
        let mut steps = |wanted: &[(u8, char)], is_complete| {
            let steps = kernel.steps(&wanted.iter().copied().collect(), is_complete);
            (steps.put, steps.delete)
        };
        assert_eq!(steps(&[(1, 'a'), (2, 'x')], false), (vec![(2, 'x')], vec![]));
        assert_eq!(steps(&[(1, 'a')], false), (vec![], vec![2]), "it was seen to go");
        assert_eq!(steps(&[(1, 'a')], true), (vec![], vec![3]));
    }
}
