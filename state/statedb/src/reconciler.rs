//! Applies a table to the outside world, and keeps the two equal.
//!
//! ```text
//!   Changes ──> Core (what is due, in which order) ──Vec<Op>──> Target::apply ──results──> Core (retry, status)
//!                     └── once initialised, and on a timer: Target::prune against the live rows
//! ```
//! [`Core`] contains the logic, without a clock or a task. [`run`] is the loop that drives it.

use std::future::Future;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::{Reader, Row, Snapshot};

mod core;
mod op;
mod options;

pub use core::{Core, Status, Summary};
pub use op::Op;
pub use options::Options;

/// The outside world for one table, such as a kernel map.
///
/// Both operations must be idempotent, because a retry may repeat an operation that had succeeded.
pub trait Target<R: Row>: Send {
    /// Why an operation has failed.
    type Error: std::error::Error + Send;

    /// Applies a batch. Returns one result per operation, in the same order.
    fn apply(&mut self, batch: &[Op<R>]) -> impl Future<Output = Vec<Result<(), Self::Error>>> + Send;

    /// Deletes everything that has no row in `live`; returns the number of deletions. Only called when the table is
    /// initialised.
    fn prune(&mut self, live: &Snapshot<R>) -> impl Future<Output = Result<usize, Self::Error>> + Send;
}

/// Shows the state of a running reconciler, for status output and tests.
pub struct Handle<R: Row>(Arc<Mutex<Core<R>>>);

// === impl Handle ===

impl<R: Row> Clone for Handle<R> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<R: Row> Handle<R> {
    /// Creates a handle to pass to [`run`].
    pub fn new(options: Options) -> Self {
        Self(Arc::new(Mutex::new(Core::new(options))))
    }

    /// The state of the reconciler.
    pub fn summary(&self) -> Summary {
        self.0.lock().summary()
    }

    /// The state of one row; `None` if the row is unknown or its deletion is complete.
    pub fn status(&self, key: &R::Key) -> Option<Status> {
        self.0.lock().status(key).cloned()
    }
}

/// Reconciles until the future is dropped.
pub async fn run<R: Row>(reader: Reader<R>, mut target: impl Target<R>, handle: Handle<R>) {
    let mut changes = reader.changes();
    loop {
        let live = loop {
            // Before each batch: with a slow target that fails, some retry is always due.
            let (batch, live) = changes.drain_with_snapshot();
            handle.0.lock().handle_changes(runtime::now(), &batch);
            let due = handle.0.lock().poll_batch(runtime::now(), &live);
            if due.is_empty() {
                break live;
            }
            let results = target.apply(&due).await;
            let results = results.into_iter().map(|result| result.map_err(|error| runtime::chain(&error))).collect();
            let failed = handle.0.lock().handle_results(runtime::now(), &due, results);
            for (key, error) in failed {
                let key = format!("{key:?}");
                // Most keys are strings, which `Debug` prints in quotes.
                tracing::warn!(
                    table = R::TABLE,
                    key = key.trim_matches('"'),
                    error,
                    "cannot apply a row; trying again"
                );
            }
        };
        if handle.0.lock().poll_prune(runtime::now(), live.is_initialised()) {
            let result = target.prune(&live).await.map_err(|error| runtime::chain(&error));
            match &result {
                Ok(0) => {}
                Ok(count) => tracing::info!(table = R::TABLE, count, "pruned"),
                Err(error) => tracing::warn!(table = R::TABLE, error, "cannot delete leftovers; trying again"),
            }
            handle.0.lock().handle_prune(runtime::now(), result);
        }
        let timeout = handle.0.lock().poll_timeout(live.is_initialised());
        tokio::select! {
            () = changes.wait() => {}
            () = runtime::sleep_until(timeout) => {}
        }
    }
}
