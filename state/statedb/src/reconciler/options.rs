//! Batch size and timing of a reconciler.

use std::time::Duration;

/// Options of a reconciler.
#[derive(Debug, Clone)]
pub struct Options {
    /// Maximum number of operations per batch.
    pub batch: usize,
    /// Delay after the first failure. It doubles with each further failure.
    pub backoff: Duration,
    /// Maximum delay between retries.
    pub max_backoff: Duration,
    /// Interval at which every row is applied again, to undo changes by others.
    pub resync: Duration,
}

// === impl Options ===

impl Default for Options {
    fn default() -> Self {
        Self {
            // etcd's default limit for a transaction. For the kernel's batch calls, larger batches are hardly faster.
            batch: 128,
            backoff: Duration::from_millis(50),
            // Short, so that the outside world is correct within seconds after it is reachable again.
            max_backoff: Duration::from_secs(3),
            resync: Duration::from_secs(300),
        }
    }
}
