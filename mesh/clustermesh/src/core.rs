//! The life of one remote cluster, without socket or clock.
//!
//! ```text
//!   waiting ──> connecting ──> configuring ──> running ──(heartbeat stale; store, file or configuration changed)──┐
//!      ^             │               │                                                                            │
//!      └─────────────┴───────────────┴────────────────────────────────────────────────────────────────────────────┘
//! ```

#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use kvstore::HeartbeatWatchdog;
use model::ClusterName;
use runtime::Backoff;
use wire::cluster_config::ClusterConfig;
use wire::key::Resource;

use crate::{ClusterIds, ConfigError, ConnectionError, Reads};

/// Pause between two attempts to read the configuration: it starts with the first value and doubles up to the second.
const CONFIG_RETRY: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(30));

/// The connection is given up when the configuration could not be read for this long.
const CONFIG_LIMIT: Duration = Duration::from_secs(180);

/// Pause between two connections, in the same way.
const RECONNECT: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));

/// The configuration is unsteady from this many changes or deletes on, each within [`STEADY`] of the one before.
const UNSTEADY: u32 = 3;

/// A configuration that stays for this long is steady again.
const STEADY: Duration = Duration::from_secs(120);

/// Decides what to do about one remote cluster.
#[derive(Debug)]
pub struct Core {
    name: ClusterName,
    reads: Reads,
    phase: Phase,
    /// The configuration that it last had.
    config: Option<ClusterConfig>,
    open: BTreeSet<Resource>,
    watchdog: HeartbeatWatchdog,
    reconnect: Backoff,
    config_retry: Backoff,
    /// How often the configuration was changed or deleted in a row, and when last.
    config_changes: Option<(u32, Instant)>,
    effects: VecDeque<Effect>,
}

/// The state of the connection to a remote cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Phase {
    /// Not connected, until the next attempt.
    Waiting {
        /// When to connect.
        until: Instant,
        /// Why it is not connected; `None` before the first attempt.
        why: Option<ConnectionError>,
    },
    /// The connection is being set up.
    Connecting,
    /// The configuration is being read.
    Configuring {
        /// Since when.
        since: Instant,
        /// When to read it again; `None` while a request is out.
        next: Option<Instant>,
        /// Why the last attempt failed; `None` before the first one.
        why: Option<ConnectionError>,
    },
    /// Its prefixes are followed.
    Running,
}

/// What the driver does, in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Set up a connection; answer with `handle_connected`.
    Connect,
    /// Read the configuration; answer with `handle_config`.
    ReadConfig,
    /// Remove all data of the cluster: it cannot be compared with what comes next.
    Drain,
    /// Read the cluster's data as this configuration says.
    Read(ClusterConfig),
    /// Follow the configuration; answer with `handle_config_put`.
    WatchConfig,
    /// Follow the canaries; answer with `handle_canary`.
    WatchCanaries,
    /// Let this resource be read.
    Open(Resource),
    /// Close the connection and all gates.
    Close,
    /// A connection failed or was lost, for this reason.
    Failed(ConnectionError),
}

// === impl Core ===

impl Core {
    /// Connects at once.
    pub fn new(now: Instant, name: ClusterName, reads: Reads) -> Self {
        Self {
            name,
            reads,
            phase: Phase::Waiting { until: now, why: None },
            config: None,
            open: BTreeSet::new(),
            watchdog: HeartbeatWatchdog::new(now),
            reconnect: Backoff::new(RECONNECT.0, RECONNECT.1),
            config_retry: Backoff::new(CONFIG_RETRY.0, CONFIG_RETRY.1),
            config_changes: None,
            effects: VecDeque::new(),
        }
    }

    /// The next thing to do.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// When to call [`handle_timeout`](Self::handle_timeout).
    pub fn poll_timeout(&self) -> Option<Instant> {
        match &self.phase {
            Phase::Waiting { until, .. } => Some(*until),
            Phase::Connecting => None,
            Phase::Configuring { next, .. } => *next,
            Phase::Running => Some(self.watchdog.poll_timeout()),
        }
    }

    /// The present state.
    pub fn phase(&self) -> &Phase {
        &self.phase
    }

    /// The configuration that the cluster last had.
    pub fn config(&self) -> Option<&ClusterConfig> {
        self.config.as_ref()
    }

    /// Whether this resource may be read.
    pub fn is_open(&self, resource: Resource) -> bool {
        self.open.contains(&resource)
    }

    /// Whether all resources that are read of the cluster may be read, so that no canary is waited for any more.
    pub fn is_all_open(&self) -> bool {
        let config = self.config.as_ref();
        let wanted = |resource| config.is_some_and(|config| self.reads.includes(resource, config));
        Resource::ALL.into_iter().all(|resource| !wanted(resource) || self.is_open(resource))
    }

    /// Time has passed.
    pub fn handle_timeout(&mut self, now: Instant, jitter: f64) {
        match &mut self.phase {
            Phase::Waiting { until, .. } if *until <= now => {
                self.phase = Phase::Connecting;
                self.effects.push_back(Effect::Connect);
            }
            Phase::Configuring { next, .. } if next.is_some_and(|at| at <= now) => {
                *next = None;
                self.effects.push_back(Effect::ReadConfig);
            }
            Phase::Running if self.watchdog.is_stale(now) => {
                let age = self.watchdog.age(now).as_secs();
                self.lose(now, jitter, ConnectionError::NoHeartbeat(age));
            }
            _ => {}
        }
    }

    /// The connection is set up, or cannot be.
    pub fn handle_connected(&mut self, now: Instant, answer: Result<(), ConnectionError>, jitter: f64) {
        match answer {
            Err(why) => self.lose(now, jitter, why),
            Ok(()) => {
                self.watchdog = HeartbeatWatchdog::new(now);
                self.config_retry.reset();
                self.phase = Phase::Configuring { since: now, next: None, why: None };
                self.effects.push_back(Effect::ReadConfig);
            }
        }
    }

    /// The cluster's configuration, or why there is none.
    pub fn handle_config(
        &mut self,
        now: Instant,
        answer: Result<ClusterConfig, ConfigError>,
        ids: &mut ClusterIds,
        jitter: f64,
    ) {
        let Phase::Configuring { since, .. } = self.phase else { return };
        let config = match answer {
            Ok(config) => config,
            Err(error) => {
                let why = ConnectionError::NoConfig(error);
                if now.saturating_duration_since(since) >= CONFIG_LIMIT {
                    return self.lose(now, jitter, why);
                }
                let next = Some(now + self.config_retry.next(jitter));
                self.phase = Phase::Configuring { since, next, why: Some(why) };
                return;
            }
        };
        if let Err(conflict) = ids.reserve(&self.name, &config) {
            return self.lose(now, jitter, ConnectionError::Conflict(conflict));
        }
        if self.config.as_ref() != Some(&config) {
            let place = |config: &ClusterConfig| (config.id, config.cached);
            if self.config.as_ref().is_some_and(|before| place(before) != place(&config)) {
                // Its identities have other numbers, or its data other keys: what we hold cannot be compared with what comes.
                self.effects.push_back(Effect::Drain);
            }
            self.effects.push_back(Effect::Read(config.clone()));
        }
        self.phase = Phase::Running;
        self.reconnect.reset();
        self.open.clear();
        self.effects.push_back(Effect::WatchConfig);
        if config.synced_canaries {
            self.effects.push_back(Effect::WatchCanaries);
        } else {
            let read = Resource::ALL.into_iter().filter(|resource| self.reads.includes(*resource, &config));
            self.open.extend(read);
            self.effects.extend(self.open.iter().copied().map(Effect::Open));
        }
        self.config = Some(config);
    }

    /// The configuration was put while the cluster is followed. If it changed, the cluster is connected anew, after a pause,
    /// because the configuration may change constantly. `said` is `None` when it cannot be understood.
    pub fn handle_config_put(&mut self, now: Instant, said: Option<&ClusterConfig>, jitter: f64) {
        if self.phase == Phase::Running && said != self.config.as_ref() {
            // Every new connection succeeds and resets its backoff, so the pause grows by the changes.
            let pause = self.reconnect.next(jitter).max(self.pause_for_change(now));
            self.start_over(now + pause, ConnectionError::ConfigChanged);
        }
    }

    /// The configuration was deleted. That changes nothing: a cluster does not leave its mesh because a key was lost.
    pub fn handle_config_deleted(&mut self, now: Instant) {
        self.count_change(now);
    }

    /// Whether the configuration is changed or deleted again and again.
    pub fn is_unsteady(&self, now: Instant) -> bool {
        self.recent_changes(now) >= UNSTEADY
    }

    fn recent_changes(&self, now: Instant) -> u32 {
        self.config_changes.filter(|(_, at)| now < *at + STEADY).map_or(0, |(count, _)| count)
    }

    fn count_change(&mut self, now: Instant) -> u32 {
        let count = self.recent_changes(now).saturating_add(1);
        self.config_changes = Some((count, now));
        count
    }

    /// Nothing for a steady configuration. Then 2 s, and twice as long each time, up to the longest pause between connections.
    fn pause_for_change(&mut self, now: Instant) -> Duration {
        match self.count_change(now).checked_sub(UNSTEADY) {
            Some(beyond) => (RECONNECT.0 * (2 << beyond.min(8))).min(RECONNECT.1),
            None => Duration::ZERO,
        }
    }

    /// A canary was put.
    pub fn handle_canary(&mut self, resource: Resource) {
        let read = self.config.as_ref().is_some_and(|config| self.reads.includes(resource, config));
        if self.phase == Phase::Running && read && self.open.insert(resource) {
            self.effects.push_back(Effect::Open(resource));
        }
    }

    /// A heartbeat was seen.
    pub fn handle_heartbeat(&mut self, now: Instant) {
        self.watchdog.handle_heartbeat(now);
    }

    /// The connection cannot be used any longer.
    pub fn handle_broken(&mut self, now: Instant, why: ConnectionError, jitter: f64) {
        if matches!(self.phase, Phase::Running | Phase::Configuring { .. }) {
            self.lose(now, jitter, why);
        }
    }

    /// The cluster's client file has changed: connect anew, at once.
    pub fn handle_file_changed(&mut self, now: Instant) {
        self.reconnect.reset();
        self.start_over(now, ConnectionError::FileChanged);
    }

    fn lose(&mut self, now: Instant, jitter: f64, why: ConnectionError) {
        self.effects.push_back(Effect::Failed(why.clone()));
        let until = now + self.reconnect.next(jitter);
        self.start_over(until, why);
    }

    fn start_over(&mut self, until: Instant, why: ConnectionError) {
        self.effects.push_back(Effect::Close);
        self.open.clear();
        self.phase = Phase::Waiting { until, why: Some(why) };
    }
}
