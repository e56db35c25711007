//! All tables of a process by name, for `causeway statedb`.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::RwLock;

use crate::{Reader, Row, Writer, table};

/// Creates tables and can print them by name.
#[derive(Clone, Default)]
pub struct Database(Arc<RwLock<BTreeMap<&'static str, Box<dyn Printer>>>>);

/// Both handles of a table, for the code that composes a process and gives each part the handle it needs.
#[derive(Clone)]
pub struct Table<R: Row> {
    /// For the sources of the table.
    pub write: Writer<R>,
    /// For all other parts.
    pub read: Reader<R>,
}

/// One line of the output of `causeway statedb`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableInfo {
    /// The table's name.
    pub name: &'static str,
    /// The number of rows.
    pub rows: usize,
    /// Its revision.
    pub revision: u64,
    /// The sources that have not delivered their first complete state yet.
    pub pending: Vec<String>,
}

trait Printer: Send + Sync {
    fn info(&self) -> TableInfo;
    fn text(&self) -> String;
    fn json(&self) -> serde_json::Value;
}

impl Database {
    /// Creates the table for `R`.
    ///
    /// # Panics
    ///
    /// When the table already exists.
    pub fn table<R: Row>(&self) -> (Writer<R>, Reader<R>) {
        let (writer, reader) = table::<R>();
        let before = self.0.write().insert(R::TABLE, Box::new(reader.clone()));
        assert!(before.is_none(), "table {} is made once", R::TABLE);
        (writer, reader)
    }

    /// Like [`Self::table`], but returns both handles as one value.
    ///
    /// # Panics
    ///
    /// See [`Self::table`].
    pub fn make<R: Row>(&self) -> Table<R> {
        let (write, read) = self.table();
        Table { write, read }
    }

    /// Information about all tables, sorted by name.
    pub fn tables(&self) -> Vec<TableInfo> {
        self.0.read().values().map(|table| table.info()).collect()
    }

    /// Returns a table as aligned text; `None` if there is no such table.
    pub fn text(&self, name: &str) -> Option<String> {
        self.0.read().get(name).map(|table| table.text())
    }

    /// Returns a table as JSON; `None` if there is no such table.
    pub fn json(&self, name: &str) -> Option<serde_json::Value> {
        self.0.read().get(name).map(|table| table.json())
    }
}

// === impl Table ===

impl<R: Row> Default for Table<R> {
    /// Creates a table that belongs to no database, and so cannot be printed by name.
    fn default() -> Self {
        let (write, read) = table();
        Self { write, read }
    }
}

impl<R: Row> Printer for Reader<R> {
    fn info(&self) -> TableInfo {
        let snapshot = self.snapshot();
        let pending = snapshot.pending().map(str::to_owned).collect();
        TableInfo { name: R::TABLE, rows: snapshot.len(), revision: snapshot.revision(), pending }
    }

    fn text(&self) -> String {
        self.snapshot().text()
    }

    fn json(&self) -> serde_json::Value {
        self.snapshot().json()
    }
}
