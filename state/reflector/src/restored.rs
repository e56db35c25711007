//! Decides when rows that were restored from disk leave their table.
//!
//! The first list replaces them. If it comes from a store that was restored or replaced since they were saved, those that it
//! lacks stay until their keys are back or their absence is proven, as in a process that has kept running.

use std::collections::{BTreeMap, BTreeSet};

use statedb::{Row, Txn};

use crate::Decode;

type Key<D> = <<D as Decode>::Row as Row>::Key;

pub(crate) struct Restored<D: Decode> {
    /// Rows of the first list that look as if they were restored.
    listed: BTreeSet<Key<D>>,
    /// The rows that an unknown store lacks, by the key of the row that would replace each.
    unproven: BTreeMap<Key<D>, Key<D>>,
}

impl<D: Decode> Restored<D> {
    pub(crate) fn new() -> Self {
        Self { listed: BTreeSet::new(), unproven: BTreeMap::new() }
    }

    pub(crate) fn unproven(&self) -> usize {
        self.unproven.len()
    }

    /// The rows that the store lacks, each with the key of the row that would replace it.
    pub(crate) fn unproven_rows(&self) -> impl Iterator<Item = (&Key<D>, &Key<D>)> {
        self.unproven.iter().map(|(successor, restored)| (restored, successor))
    }

    pub(crate) fn handle_listed(&mut self, key: Key<D>) {
        self.listed.insert(key);
    }

    /// The store has this row. Call it before the row is written.
    pub(crate) fn handle_put(&mut self, txn: &mut Txn<D::Row>, key: &Key<D>) {
        if let Some(restored) = self.unproven.remove(key).filter(|restored| restored != key) {
            txn.delete(&restored);
        }
    }

    pub(crate) fn handle_delete(&mut self, txn: &mut Txn<D::Row>, key: &Key<D>) {
        self.listed.remove(key);
        if let Some(restored) = self.unproven.remove(key) {
            txn.delete(&restored);
        }
    }

    /// The first list is complete. The rows in `keep` stay in any case.
    pub(crate) fn handle_list(
        &mut self,
        txn: &mut Txn<D::Row>,
        decode: &D,
        keep: &BTreeSet<Key<D>>,
        is_store_unknown: bool,
    ) {
        let listed = std::mem::take(&mut self.listed);
        if !D::IS_PERSISTED {
            return;
        }
        let mut stale = Vec::new();
        for row in txn.by("cluster", decode.cluster().as_str()).filter(|row| decode.is_restored(row)) {
            let key = row.key();
            if keep.contains(&key) || listed.contains(&key) {
                continue;
            }
            let successor = is_store_unknown.then(|| decode.row_key(&decode.name(row))).flatten();
            match successor.filter(|successor| *successor == key || txn.get(successor).is_none()) {
                Some(successor) => drop(self.unproven.insert(successor, key)),
                None => stale.push(key),
            }
        }
        for key in &stale {
            txn.delete(key);
        }
    }

    pub(crate) fn handle_absence(&mut self, txn: &mut Txn<D::Row>) {
        for key in std::mem::take(&mut self.unproven).values() {
            txn.delete(key);
        }
    }
}
