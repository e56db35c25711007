//! The lock that lets only one mirror at a time write into a store. A process that waits for the lock counts as ready.

use std::time::Duration;

use kvstore::{LockError, LockGuard, Locks};

/// How long to wait for the lock before this process reports that it stands by. The
/// previous holder may just be stopping.
const SOON: Duration = Duration::from_secs(10);

/// Timeout of each later request for the lock. The request stays in the lock's queue all that time.
const LOCK_TIMEOUT: Duration = Duration::from_secs(3600);

/// Delay after a failed attempt.
const RETRY: Duration = Duration::from_secs(2);

/// Waits for the lock. Calls `stand_by` once if another process holds it.
pub(super) async fn elected(locks: &Locks, stand_by: impl FnOnce()) -> LockGuard {
    let mut stand_by = Some(stand_by);
    let mut within = SOON;
    loop {
        match locks.lock(wire::lock::KVSTOREMESH_PATH, within).await {
            Ok(guard) => return guard,
            Err(LockError::Timeout { .. }) => {
                if let Some(stand_by) = stand_by.take() {
                    tracing::info!("another kvstoremesh holds the lock: standing by");
                    stand_by();
                }
                within = LOCK_TIMEOUT;
            }
            Err(error) => {
                tracing::warn!(error = runtime::chain(&error), "cannot request the lock");
                runtime::sleep(RETRY).await;
            }
        }
    }
}
