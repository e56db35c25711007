//! When the backends of a lost cluster are no longer used.

use std::time::{Duration, Instant};

/// When they are. Its nodes, addresses and identities stay in any case.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, clap::Args)]
pub struct Withdrawal {
    /// How long backends of a remote cluster stay in use after its connection was given up, which takes two minutes; 0: for ever
    #[arg(long = "clustermesh-cache-ttl", default_value = "0s", value_parser = kvstore::time)]
    pub cache_ttl: Duration,
    /// How long backends of a remote cluster stay in use after its store last answered; 0: for ever
    #[arg(long = "clustermesh-failover-after", default_value = "0s", value_parser = kvstore::time)]
    pub failover_after: Duration,
}

// === impl Withdrawal ===

impl Withdrawal {
    /// Whether they must go of a cluster whose store has not answered since `lost`, and whose connection was given up.
    pub fn is_due(&self, now: Instant, lost: Option<Instant>, given_up: Option<Instant>) -> bool {
        let over = |since: Option<Instant>, limit: Duration| {
            !limit.is_zero() && since.is_some_and(|since| now.saturating_duration_since(since) >= limit)
        };
        over(lost, self.failover_after) || over(given_up.filter(|_| lost.is_some()), self.cache_ttl)
    }
}
