//! Names of the keys, and the newest version of each.

use super::{
    arena::Arena,
    bytes_slab::{BytesSlab, Flag, Handle},
};

/// What a key counts beside its name. Members of all releases must agree on it, since the quota depends on it.
const ACCOUNTED_BYTES: u64 = 30;
const IS_LIVE: Flag = Flag::First;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct KeyId(pub(crate) u32);

#[derive(Debug)]
struct Row {
    name: Handle,
    newest: u32,
}

#[derive(Debug)]
pub(crate) struct Keys {
    rows: Arena<Row>,
    names: BytesSlab,
}

// === impl Keys ===

impl Keys {
    pub(crate) fn new() -> Self {
        Self { rows: Arena::new(), names: BytesSlab::new() }
    }

    pub(crate) fn insert(&mut self, key: &[u8], newest: u32, live: bool) -> KeyId {
        let name = self.names.insert(&[], key).with(IS_LIVE, live);
        KeyId(self.rows.insert(Row { name, newest }))
    }

    pub(crate) fn remove(&mut self, id: KeyId) {
        self.names.remove(self.rows.get(id.0).name);
        self.rows.remove(id.0);
    }

    pub(crate) fn name(&self, id: KeyId) -> &[u8] {
        self.names.get(self.rows.get(id.0).name)
    }

    /// The newest version, in [`Versions`](super::versions::Versions).
    pub(crate) fn newest(&self, id: KeyId) -> u32 {
        self.rows.get(id.0).newest
    }

    /// Whether the key exists: its newest version is not a deletion.
    pub(crate) fn is_live(&self, id: KeyId) -> bool {
        self.rows.get(id.0).name.has(IS_LIVE)
    }

    pub(crate) fn set_newest(&mut self, id: KeyId, newest: u32, live: bool) {
        let row = self.rows.get_mut(id.0);
        *row = Row { name: row.name.with(IS_LIVE, live), newest };
    }

    /// Accounted bytes for a key, including its entry in the index.
    pub(crate) fn cost(&self, key: &[u8]) -> u64 {
        self.names.cost(key.len()) + ACCOUNTED_BYTES
    }
}
