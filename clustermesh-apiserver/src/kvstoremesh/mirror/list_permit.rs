//! Permission to list a whole cluster. It limits how many clusters are listed at the same time: otherwise the lists of
//! all clusters would be in memory until our store has written them, and the process would never return that memory.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::super::Task;

/// How long a cluster may keep others from listing. After this time it returns its permit,
/// even if it is not mirrored yet.
const EXCLUSIVE: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) enum ListPermit {
    /// There is no connection yet.
    #[default]
    Unasked,
    Waits(Task<Option<OwnedSemaphorePermit>>),
    /// Held until the cluster is mirrored, at most until this time.
    Held {
        until: Instant,
        _permit: Option<OwnedSemaphorePermit>,
    },
    /// Returned. The cluster may continue to list.
    Returned,
}

// === impl ListPermit ===

impl ListPermit {
    /// Requests a permit.
    pub(super) fn ask(&mut self, permits: &Arc<Semaphore>) {
        let permits = Arc::clone(permits);
        *self = Self::Waits(Box::pin(async move { permits.acquire_owned().await.ok() }));
    }

    pub(super) fn ask_first(&mut self, permits: &Arc<Semaphore>) {
        if matches!(self, Self::Unasked) {
            self.ask(permits);
        }
    }

    /// Whether the cluster may be listed.
    pub(super) fn allows(&self) -> bool {
        matches!(self, Self::Held { .. } | Self::Returned)
    }

    /// Takes the permit when it is granted. Never returns if none was requested.
    pub(super) async fn granted(&mut self) {
        let Self::Waits(permit) = self else { return std::future::pending().await };
        let permit = permit.await;
        *self = Self::Held { until: runtime::now() + EXCLUSIVE, _permit: permit };
    }

    /// Returns the permit when its time is over or the cluster is mirrored.
    pub(super) fn handle_timeout(&mut self, now: Instant, is_mirrored: bool) {
        if let Self::Held { until, .. } = self
            && (*until <= now || is_mirrored)
        {
            *self = Self::Returned;
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        if let Self::Held { until, .. } = self { Some(*until) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_cluster_that_takes_long_lets_the_next_one_list() {
        let permits = Arc::new(Semaphore::new(1));
        let (mut slow, mut next) = (ListPermit::default(), ListPermit::default());
        slow.ask_first(&permits);
        slow.granted().await;
        next.ask_first(&permits);
        assert!(slow.allows() && !next.allows());
        slow.handle_timeout(slow.poll_timeout().unwrap() - Duration::from_millis(1), false);
        assert!(tokio::time::timeout(Duration::from_secs(1), next.granted()).await.is_err());
        slow.handle_timeout(slow.poll_timeout().unwrap(), false);
        next.granted().await;
        assert!(slow.allows() && next.allows());
    }
}
