//! Reads the changes of a table since the last call.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::{Reader, Row, RowRef, Snapshot, Watch};

/// One change of a table.
#[derive(Debug, Clone)]
pub enum Change<R> {
    /// The row is new, or replaced the previous row with its key.
    Upsert(RowRef<R>),
    /// The row was deleted. Contains its last value.
    Delete(RowRef<R>),
}

/// A reader's position in the changes of a table.
///
/// While it exists, the table keeps all deleted rows that it has not read yet. So drop it when you stop reading.
pub struct Changes<R: Row> {
    reader: Reader<R>,
    watch: Watch,
    id: u64,
    seen: u64,
}

impl<R> Change<R> {
    /// The new row or the deleted one.
    pub fn row(&self) -> &RowRef<R> {
        match self {
            Self::Upsert(row) | Self::Delete(row) => row,
        }
    }
}

impl<R: Row> Reader<R> {
    /// Returns all changes, beginning with the rows that already exist.
    pub fn changes(&self) -> Changes<R> {
        Changes::new(self.clone())
    }
}

impl<R: Row> Changes<R> {
    fn new(reader: Reader<R>) -> Self {
        static IDS: AtomicU64 = AtomicU64::new(0);
        let id = IDS.fetch_add(1, Ordering::Relaxed);
        let mut watch = reader.watch();
        reader.register(id, 0);
        // Existing rows count as changes, so the first `wait` must return immediately.
        watch.mark_changed();
        Self { reader, watch, id, seen: 0 }
    }

    /// Returns the changes since the last call, in the order of their revisions, with at most one change per key.
    ///
    /// A row that was written and deleted between two calls appears as one deletion.
    pub fn drain(&mut self) -> Vec<Change<R>> {
        self.drain_with_snapshot().0
    }

    /// Like [`drain`](Self::drain), and also returns the snapshot that includes exactly these changes.
    pub fn drain_with_snapshot(&mut self) -> (Vec<Change<R>>, Snapshot<R>) {
        let snapshot = self.reader.snapshot();
        let state = &snapshot.0;
        let after = self.seen;
        let from = |revision: &u64| revision.cmp(&(after + 1));
        let mut written = state.by_revision.iter_from(from).peekable();
        let mut deleted = state
            .graveyard
            .iter_from(from)
            // If a key was deleted and written again, only the write is returned.
            .filter(|(_, row)| state.rows.get(&row.key()).is_none())
            .peekable();
        let mut changes = Vec::new();
        loop {
            let write_first = match (written.peek(), deleted.peek()) {
                (None, None) => break,
                (Some((write, _)), Some((delete, _))) => write < delete,
                (write, _) => write.is_some(),
            };
            if write_first {
                changes.extend(written.next().map(|(_, row)| Change::Upsert(row.clone())));
            } else {
                changes.extend(deleted.next().map(|(_, row)| Change::Delete(row.clone())));
            }
        }
        self.seen = snapshot.revision();
        self.reader.register(self.id, self.seen);
        (changes, snapshot)
    }

    /// Waits until there may be new changes. Cancel safe.
    pub async fn wait(&mut self) {
        self.watch.changed().await;
    }
}

impl<R: Row> Drop for Changes<R> {
    fn drop(&mut self) {
        self.reader.unregister(self.id);
    }
}
