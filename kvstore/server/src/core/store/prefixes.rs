//! The beginnings that many keys share, each kept once.

use std::{collections::HashMap, sync::Arc};

use super::arena::Arena;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct PrefixId(u32);

#[derive(Debug)]
struct Row {
    bytes: Arc<[u8]>,
    keys: u32,
}

#[derive(Debug)]
pub(super) struct Prefixes {
    rows: Arena<Row>,
    ids: HashMap<Arc<[u8]>, PrefixId>,
}

impl PrefixId {
    pub(super) const EMPTY: Self = Self(u32::MAX);
}

impl Prefixes {
    pub(super) fn new() -> Self {
        Self { rows: Arena::new(), ids: HashMap::new() }
    }

    pub(super) fn get(&self, id: PrefixId) -> &[u8] {
        if id == PrefixId::EMPTY { &[] } else { &self.rows.get(id.0).bytes }
    }

    /// Adds the prefix unless it is known. [`hold`](Self::hold) must follow.
    pub(super) fn intern(&mut self, prefix: &[u8]) -> PrefixId {
        if let Some(id) = self.ids.get(prefix) {
            return *id;
        }
        let bytes = Arc::<[u8]>::from(prefix);
        let id = PrefixId(self.rows.insert(Row { bytes: Arc::clone(&bytes), keys: 0 }));
        self.ids.insert(bytes, id);
        id
    }

    pub(super) fn hold(&mut self, id: PrefixId) {
        if id != PrefixId::EMPTY {
            self.rows.get_mut(id.0).keys += 1;
        }
    }

    /// A prefix goes with its last key.
    pub(super) fn release(&mut self, id: PrefixId) {
        if id == PrefixId::EMPTY {
            return;
        }
        let row = self.rows.get_mut(id.0);
        row.keys -= 1;
        if row.keys == 0 {
            self.ids.remove(&std::mem::take(&mut row.bytes));
            self.rows.remove(id.0);
        }
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.ids.len()
    }
}
