//! One version of a table, stored in several trees. Cloning it takes O(1) time, and changing a clone does not affect
//! the original.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::index::Entry;
use crate::{IndexKey, Row, RowRef, Tree};

pub(crate) struct State<R: Row> {
    pub(crate) revision: u64,
    pub(crate) rows: Tree<R::Key, RowRef<R>>,
    /// The same rows by revision. The rows that a reader has not seen yet are at the end.
    pub(crate) by_revision: Tree<u64, RowRef<R>>,
    /// Deleted rows by the revision of their deletion. They are kept until every change iterator has read them.
    pub(crate) graveyard: Tree<u64, RowRef<R>>,
    pub(crate) indexes: Vec<Tree<Entry, ()>>,
    /// The number of rows per key, for each item of [`Row::COUNTED`].
    counts: Vec<Tree<u64, usize>>,
    /// Announced sources that have not delivered their first complete state yet.
    pub(crate) pending: Arc<BTreeSet<String>>,
}

// === impl State ===

impl<R: Row> Default for State<R> {
    fn default() -> Self {
        Self {
            revision: 0,
            rows: Tree::default(),
            by_revision: Tree::default(),
            graveyard: Tree::default(),
            indexes: R::INDEXES.iter().map(|_| Tree::default()).collect(),
            counts: R::COUNTED.iter().map(|_| Tree::default()).collect(),
            pending: Arc::default(),
        }
    }
}

impl<R: Row> Clone for State<R> {
    fn clone(&self) -> Self {
        Self {
            revision: self.revision,
            rows: self.rows.clone(),
            by_revision: self.by_revision.clone(),
            graveyard: self.graveyard.clone(),
            indexes: self.indexes.clone(),
            counts: self.counts.clone(),
            pending: Arc::clone(&self.pending),
        }
    }
}

impl<R: Row> State<R> {
    /// Writes a row at a new revision and returns the previous row. Returns the outer `None` if an equal row already
    /// exists.
    pub(crate) fn upsert(&mut self, row: R) -> Option<Option<RowRef<R>>> {
        let key = row.key();
        if self.rows.get(&key).is_some_and(|old| **old == row) {
            return None;
        }
        self.revision += 1;
        let new = RowRef::new(self.revision, row);
        let old = self.rows.insert(key, new.clone());
        if let Some(old) = &old {
            self.unlink(old);
        }
        self.by_revision.insert(self.revision, new.clone());
        for (index, tree) in R::INDEXES.iter().zip(&mut self.indexes) {
            (index.keys)(&new, &mut |key| {
                tree.insert(Entry { key: key.digest(), revision: self.revision }, ());
            });
        }
        for (index, counts) in R::COUNTED.iter().zip(&mut self.counts) {
            (index.keys)(&new, &mut |key| {
                let before = counts.get(&key.digest()).copied().unwrap_or_default();
                counts.insert(key.digest(), before + 1);
            });
        }
        Some(old)
    }

    /// Deletes a row at a new revision. `bury` keeps the row for change iterators that have not seen the deletion yet.
    pub(crate) fn delete(&mut self, key: &R::Key, bury: bool) -> Option<RowRef<R>> {
        let old = self.rows.remove(key)?;
        self.revision += 1;
        self.unlink(&old);
        if bury {
            self.graveyard.insert(self.revision, old.clone());
        }
        Some(old)
    }

    fn unlink(&mut self, old: &RowRef<R>) {
        self.by_revision.remove(&old.revision());
        for (index, tree) in R::INDEXES.iter().zip(&mut self.indexes) {
            (index.keys)(old, &mut |key| {
                tree.remove(&Entry { key: key.digest(), revision: old.revision() });
            });
        }
        for (index, counts) in R::COUNTED.iter().zip(&mut self.counts) {
            (index.keys)(old, &mut |key| match counts.get(&key.digest()).copied().unwrap_or_default() {
                0 | 1 => drop(counts.remove(&key.digest())),
                more => drop(counts.insert(key.digest(), more - 1)),
            });
        }
    }

    /// Removes deleted rows that every change iterator has seen.
    pub(crate) fn dig(&mut self, seen: u64) {
        while let Some((&revision, _)) = self.graveyard.iter().next() {
            if revision > seen {
                break;
            }
            self.graveyard.remove(&revision);
        }
    }

    /// Rows with `key` in the index `name`, in the order of their revisions.
    ///
    /// # Panics
    ///
    /// When the table has no such index, which is a bug in our code.
    pub(crate) fn by<'a>(&'a self, name: &str, key: IndexKey<'a>) -> impl Iterator<Item = &'a RowRef<R>> + use<'a, R> {
        let position = R::INDEXES.iter().position(|index| index.name == name);
        let position = position.expect("the table declares the index that is asked for");
        let start = Entry { key: key.digest(), revision: 0 };
        let stands = move |row: &&RowRef<R>| {
            let mut found = false;
            (R::INDEXES[position].keys)(row, &mut |its| found |= its == key);
            found
        };
        self.indexes[position]
            .iter_from(|entry| entry.cmp(&start))
            .take_while(move |(entry, ())| entry.key == start.key)
            .filter_map(|(entry, ())| self.by_revision.get(&entry.revision))
            .filter(stands)
    }

    /// The number of rows with `key`. Fast if the table maintains the count `name`; otherwise iterates the index. A
    /// maintained count adds up texts with the same hash.
    pub(crate) fn count(&self, name: &str, key: IndexKey<'_>) -> usize {
        match R::COUNTED.iter().position(|counted| counted.name == name) {
            Some(at) => self.counts[at].get(&key.digest()).copied().unwrap_or_default(),
            None => self.by(name, key).count(),
        }
    }
}
