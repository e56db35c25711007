//! How a member takes part in replication. Defaults are etcd's.

use std::time::Duration;

use bytes::Bytes;

use super::members::Member;

#[derive(Debug, Clone)]
pub(crate) struct Options {
    /// Name and URLs of this member.
    pub(crate) own: Member,
    /// Without a listener for peers no member can be added.
    pub(crate) listens: bool,
    /// Time between two ticks, and two heartbeats.
    pub(crate) tick: Duration,
    pub(crate) election_ticks: usize,
    /// Applied entries that are kept for followers that lag.
    pub(crate) catch_up_entries: u64,
    /// With more bytes of entries in memory, a follower that lags gets a snapshot.
    pub(crate) log_bytes: usize,
    pub(crate) max_learners: usize,
    /// Refuses changes of members that would leave no quorum.
    pub(crate) strict_changes: bool,
    /// Time between two comparisons of the members' hashes.
    pub(crate) hash_every: Duration,
    /// Offered as the cluster's key for tokens, if that has none yet.
    pub(crate) token_key: Bytes,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            own: Member::default(),
            listens: false,
            tick: Duration::from_millis(100),
            election_ticks: 10,
            catch_up_entries: 5_000,
            log_bytes: 128 << 20,
            max_learners: 1,
            strict_changes: true,
            hash_every: Duration::from_secs(300),
            token_key: Bytes::new(),
        }
    }
}

impl Options {
    pub(crate) fn election(&self) -> Duration {
        self.tick * self.election_ticks as u32
    }

    /// How long a request may wait: etcd's 5 s and two elections, less the tick that notices it.
    pub(crate) fn request_timeout(&self) -> Duration {
        Duration::from_secs(5) + 2 * self.election() - self.tick
    }
}
