//! An immutable version of a table.

use std::cmp::Ordering;
use std::sync::Arc;

use crate::state::State;
use crate::{IndexKey, Row, RowRef};

/// The rows of a table at one revision. Later writes do not affect it.
pub struct Snapshot<R: Row>(pub(crate) Arc<State<R>>);

impl<R: Row> Clone for Snapshot<R> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<R: Row> Snapshot<R> {
    /// The revision. It increases by one with every row that is written or deleted.
    pub fn revision(&self) -> u64 {
        self.0.revision
    }

    /// The number of rows.
    pub fn len(&self) -> usize {
        self.0.rows.len()
    }

    /// Whether the table has no rows.
    pub fn is_empty(&self) -> bool {
        self.0.rows.is_empty()
    }

    /// Returns the row with a primary key.
    pub fn get(&self, key: &R::Key) -> Option<&RowRef<R>> {
        self.0.rows.get(key)
    }

    /// All rows in key order.
    pub fn iter(&self) -> impl Iterator<Item = &RowRef<R>> {
        self.0.rows.iter().map(|(_, row)| row)
    }

    /// Rows with a key of at least `start`, in key order.
    pub fn iter_from(&self, start: &R::Key) -> impl Iterator<Item = &RowRef<R>> {
        self.0.rows.iter_from(|key| key.cmp(start)).map(|(_, row)| row)
    }

    /// Rows for whose keys `at` returns `Equal`. Its results must not decrease as keys increase.
    pub fn range(&self, at: impl Fn(&R::Key) -> Ordering) -> impl Iterator<Item = &RowRef<R>> {
        let rows = self.0.rows.iter_from(&at);
        rows.take_while(move |(key, _)| at(key) == Ordering::Equal).map(|(_, row)| row)
    }

    /// Rows with `key` in the secondary index `index`, in the order in which they were written.
    ///
    /// # Panics
    ///
    /// When the table has no such index.
    pub fn by<'a>(&'a self, index: &str, key: impl Into<IndexKey<'a>>) -> impl Iterator<Item = &'a RowRef<R>> {
        self.0.by(index, key.into())
    }

    /// The number of rows with `key`. `index` is the name of a maintained count ([`Row::COUNTED`]) or else of a
    /// secondary index.
    ///
    /// # Panics
    ///
    /// When the table has neither.
    pub fn count<'a>(&self, index: &str, key: impl Into<IndexKey<'a>>) -> usize {
        self.0.count(index, key.into())
    }

    /// Whether every announced source has delivered its first complete state.
    pub fn is_initialised(&self) -> bool {
        self.0.pending.is_empty()
    }

    /// The sources that have not delivered their first complete state yet.
    pub fn pending(&self) -> impl Iterator<Item = &str> {
        self.0.pending.iter().map(String::as_str)
    }

    /// The table as aligned text.
    pub fn text(&self) -> String {
        crate::print::text::<R>(self.iter())
    }

    /// The table as JSON: an array with one object per row.
    pub fn json(&self) -> serde_json::Value {
        crate::print::json::<R>(self.iter())
    }
}
