//! Carries out deletes that the CNI plugin queued because no agent answered: before or during the agent's start, or
//! because it answered too slowly.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;

use super::{Failure, Shared, delete_queue, endpoint};

/// Time between two reads of the queue. Nobody waits for the result, and reading an empty directory takes microseconds.
const EVERY: Duration = Duration::from_secs(1);

/// Carries out the queued deletes. Runs until the future is dropped.
pub(crate) async fn run(shared: Arc<Shared>) {
    let mut refused = BTreeSet::new();
    loop {
        for (path, id) in delete_queue::read(&shared.delete_queue) {
            match endpoint::disconnect(&shared, &id).await {
                Ok(()) => tracing::info!(attachment = id, "deleted a pod from CNI's delete queue"),
                // The endpoint was removed earlier, together with its interface, or never existed.
                Err(Failure(StatusCode::NOT_FOUND | StatusCode::BAD_REQUEST, _)) => {}
                Err(Failure(_, error)) => {
                    if refused.insert(path) {
                        tracing::warn!(
                            attachment = id,
                            error,
                            "cannot delete a pod from CNI's delete queue yet; trying again"
                        );
                    }
                    continue;
                }
            }
            refused.remove(&path);
            delete_queue::remove(&path);
        }
        runtime::sleep(EVERY).await;
    }
}
