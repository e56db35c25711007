//! Carries a host's request across the loss of a member of the store.
//!
//! Only a failed request shows that the connection leads to a lost machine, and the other members may have to elect a leader first.

use std::time::Duration;

use anyhow::{Result, anyhow};

/// For all attempts together.
const TIMEOUT: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(250);

/// Repeats `attempt` while the store is unavailable, so it must be idempotent. In the end it fails with the last error.
pub(super) async fn retry<T, F: Future<Output = Result<T>>>(attempt: impl Fn() -> F) -> Result<T> {
    let mut last_error = anyhow!("the cluster's store does not answer");
    let attempts = async {
        loop {
            match attempt().await {
                Err(error) if is_retryable(&error) => last_error = error,
                answer => return answer,
            }
            runtime::sleep(PAUSE).await;
        }
    };
    let answer = tokio::time::timeout(TIMEOUT, attempts).await;
    answer.unwrap_or(Err(last_error))
}

fn is_retryable(error: &anyhow::Error) -> bool {
    error.chain().filter_map(|cause| cause.downcast_ref()).any(kvstore::Error::is_retryable)
}

#[cfg(test)]
mod tests {
    use anyhow::Context;
    use kvstore::fake::Fake;
    use kvstore::{Backend, Range};
    use tokio::time::Instant;

    use super::*;

    /// The error of a read, and the seconds until it came.
    async fn failure(store: &Fake, range: Range) -> (String, u64) {
        let start = Instant::now();
        let error = retry(|| async { store.range(range.clone()).await.context("read") }).await.unwrap_err();
        (error.root_cause().to_string(), start.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn a_refusal_comes_at_once_and_an_outage_after_ten_seconds_with_its_cause() {
        let store = Fake::new();
        assert_eq!(failure(&store, Range::key("a").at(99)).await, ("revision is in the future".to_owned(), 0));
        store.set_unavailable(true);
        let (cause, seconds) = failure(&store, Range::key("a")).await;
        assert!(cause.starts_with("store unavailable"), "{cause}");
        assert_eq!(seconds, 10);
        store.set_unavailable(false);
        store.set_delay(Duration::from_secs(60));
        assert_eq!(failure(&store, Range::key("a")).await, ("the cluster's store does not answer".to_owned(), 10));
    }
}
