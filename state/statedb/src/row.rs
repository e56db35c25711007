//! The trait that a type must implement to be stored in a table.

use std::fmt::Debug;
use std::ops::Deref;

use triomphe::Arc;

use crate::Index;

/// An immutable value with a primary key.
///
/// A write only counts as a change if the new row is not equal to the old one.
pub trait Row: Clone + PartialEq + Send + Sync + 'static {
    /// The type of the primary key. Rows are iterated in its order.
    type Key: Ord + Clone + Debug + Send + Sync + 'static;

    /// The table's name for `causeway statedb show`: lower case, with `-` between words.
    const TABLE: &'static str;
    /// Column headings, one per cell.
    const COLUMNS: &'static [&'static str];
    /// Secondary indexes. A row can have any number of keys in each.
    const INDEXES: &'static [Index<Self>] = &[];
    /// Keys for which the table maintains the number of rows. Reading such a count is fast and needs no index.
    const COUNTED: &'static [Index<Self>] = &[];

    /// The row's primary key.
    fn key(&self) -> Self::Key;

    /// The row as text, one cell per column.
    fn cells(&self) -> Vec<String>;
}

/// A stored row with its revision. Cloning it does not copy the row.
pub struct RowRef<R>(Arc<Stored<R>>);

pub(crate) struct Stored<R> {
    pub(crate) revision: u64,
    pub(crate) row: R,
}

impl<R> RowRef<R> {
    pub(crate) fn new(revision: u64, row: R) -> Self {
        Self(Arc::new(Stored { revision, row }))
    }

    /// The table's revision when this row was written.
    pub fn revision(&self) -> u64 {
        self.0.revision
    }
}

impl<R> Clone for RowRef<R> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<R> Deref for RowRef<R> {
    type Target = R;

    fn deref(&self) -> &R {
        &self.0.row
    }
}

impl<R: Debug> Debug for RowRef<R> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?}@{}", self.0.row, self.0.revision)
    }
}
