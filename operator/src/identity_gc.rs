//! Decides which unused identity numbers are deleted, and when.
//!
//! ```text
//!   round: list numbers and users ──> mark the unused ──> next round: still unused and unchanged ──> delete
//! ```
//! There are two rounds, as in Cilium: whoever uses a number again in between changes its key or writes a user's key.
//! The decision is only a proposal, because the transaction that deletes the number checks everything again. A deleted
//! number is not assigned again for as long as an allocator may still believe that it exists.

mod driver;
mod reservation;
mod txn;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use kvstore::Header;
use model::NumericIdentity;

pub(crate) use driver::{Inputs, Metrics, run};

/// How often unused numbers are deleted, and how fast. The names are those of Cilium's flags.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pace {
    /// `--identity-gc-interval`: the time between two rounds.
    pub interval: Duration,
    /// `--identity-gc-rate-interval`: in this time, at most `rate_limit` numbers are deleted.
    pub rate_interval: Duration,
    /// `--identity-gc-rate-limit`.
    pub rate_limit: u32,
}

/// A number without a user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Unused {
    pub(crate) number: NumericIdentity,
    /// Exactly as in the store, even if invalid, because the keys of users contain this text.
    pub(crate) labels: String,
    pub(crate) mod_revision: i64,
}

/// The numbers and their users in the store, all at one revision.
#[derive(Debug, Clone, Default)]
pub(crate) struct Found {
    pub(crate) header: Header,
    pub(crate) masters: Vec<Unused>,
    /// Label strings with at least one user.
    pub(crate) used: BTreeSet<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Effect {
    /// List the store, then call [`Collector::handle_round`].
    Look,
    /// Delete the number, then call [`Collector::handle_outcome`].
    Collect(Unused),
}

/// What happened to a number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    Collected,
    /// It is used again, its key has changed, or somebody holds a lock on it.
    Kept,
    /// The store did not answer.
    Failed,
}

/// The counts of the last complete round.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Stats {
    pub(crate) alive: usize,
    pub(crate) deleted: usize,
}

pub(crate) struct Collector {
    range: RangeInclusive<u32>,
    pace: Pace,
    /// The numbers that were unused in the last round.
    marked: BTreeMap<NumericIdentity, Unused>,
    queue: VecDeque<Unused>,
    /// The store's id and revision in the last round.
    store: Header,
    next_round: Instant,
    /// How many numbers may be deleted now.
    allowance: f64,
    counted: Instant,
    stats: Stats,
}

// === impl Pace ===

impl Default for Pace {
    /// The defaults of Cilium.
    fn default() -> Self {
        Self { interval: Duration::from_secs(900), rate_interval: Duration::from_secs(60), rate_limit: 2500 }
    }
}

// === impl Collector ===

impl Collector {
    /// The first round starts now. It only marks numbers.
    pub(crate) fn new(now: Instant, range: RangeInclusive<u32>, pace: Pace) -> Self {
        Self {
            range,
            pace,
            marked: BTreeMap::new(),
            queue: VecDeque::new(),
            store: Header::default(),
            next_round: now,
            allowance: pace.rate_limit.into(),
            counted: now,
            stats: Stats::default(),
        }
    }

    /// Handles the result of a round. `None`: the store did not answer; the next round starts after the usual interval.
    pub(crate) fn handle_round(&mut self, now: Instant, found: Option<Found>) {
        self.next_round = now + self.pace.interval;
        let Some(found) = found else { return };
        // If the store was replaced or restored, the marks of the last round say nothing about it.
        if found.header.cluster_id != self.store.cluster_id || found.header.revision < self.store.revision {
            self.marked.clear();
        }
        self.store = found.header;
        self.stats = Stats::default();
        let before = std::mem::take(&mut self.marked);
        // If no number has a user, the store has probably lost all leases. The users will write their keys again.
        let nobody = found.used.is_empty();
        self.queue.clear();
        for master in found.masters.into_iter().filter(|master| self.range.contains(&master.number.get())) {
            self.stats.alive += 1;
            if nobody || found.used.contains(&master.labels) {
                continue;
            }
            if before.get(&master.number) == Some(&master) {
                self.queue.push_back(master.clone());
            }
            self.marked.insert(master.number, master);
        }
    }

    pub(crate) fn handle_outcome(&mut self, number: NumericIdentity, outcome: Outcome) {
        match outcome {
            Outcome::Collected => {
                self.marked.remove(&number);
                self.stats.alive = self.stats.alive.saturating_sub(1);
                self.stats.deleted += 1;
            }
            // The number must be found unused in two more rounds.
            Outcome::Kept => drop(self.marked.remove(&number)),
            // The number is still marked, so the next round tries again.
            Outcome::Failed => {}
        }
    }

    pub(crate) fn poll_effect(&mut self, now: Instant) -> Option<Effect> {
        self.refill(now);
        if self.queue.is_empty() && now >= self.next_round {
            return Some(Effect::Look);
        }
        if self.allowance < 1.0 {
            return None;
        }
        let next = self.queue.pop_front()?;
        self.allowance -= 1.0;
        Some(Effect::Collect(next))
    }

    pub(crate) fn poll_timeout(&self) -> Instant {
        if self.queue.is_empty() {
            return self.next_round;
        }
        self.counted + self.pace.rate_interval.mul_f64((1.0 - self.allowance).max(0.0) / self.limit())
    }

    pub(crate) fn stats(&self) -> Stats {
        self.stats
    }

    fn limit(&self) -> f64 {
        self.pace.rate_limit.max(1).into()
    }

    fn refill(&mut self, now: Instant) {
        let passed = now.saturating_duration_since(self.counted).as_secs_f64();
        self.counted = self.counted.max(now);
        let earned = passed / self.pace.rate_interval.as_secs_f64().max(1e-3) * self.limit();
        self.allowance = (self.allowance + earned).min(self.limit());
    }
}

#[cfg(test)]
mod tests;
