//! Limits for a store that is not trusted: how much of a prefix is held, how fast it may change, and what a list must look like.
//!
//! A violation ends the list or the watch. The reader keeps what it has, and the prefix is listed again after a pause. Changes
//! that come too fast are thereby merged: the list has only the last value of each key.

use std::time::{Duration, Instant};

use bytes::Bytes;
use runtime::Backoff;

use crate::{Range, RangeResult, Revision};

/// The pause after a violation, other than too many changes. It doubles while violations go on.
const PAUSE: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(300));

/// The shortest pause after too many changes.
const LEAST_PAUSE: Duration = Duration::from_secs(1);

/// A violation is over when a watch has run for this long without one.
pub(super) const QUIET_PERIOD: Duration = Duration::from_secs(10);

/// Longer keys are cut to this length. The longest valid key has a prefix and two names of 253 bytes.
const MAX_KEY: usize = 768;

/// No store gets here: a million writes per second would take 36,000 years.
const MAX_REVISION: Revision = 1 << 60;

/// A list may take this long: a million keys arrive within it at 100 kB/s.
const MAX_LIST_TIME: Duration = Duration::from_secs(3600);

/// After this many pages, a list must have [`LEAST_PAGE`] on average.
const FREE_PAGES: usize = 100;

/// Keys or bytes of a page. We never ask for less than 16 KiB.
const LEAST_PAGE: Size = Size { keys: 4, bytes: 4096 };

/// Changes that may come at once beyond the rate, in addition to three for each key that is held.
const BURST: f64 = 10_000.0;

/// This many bytes count as one more change.
const BYTES_PER_CHANGE: f64 = 4096.0;

/// What a prefix may cost its reader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Keys.
    pub keys: usize,
    /// Bytes of all keys and values together.
    pub bytes: usize,
    /// Changes per second on average; 0: any number.
    pub changes_per_sec: u32,
}

/// Why a prefix is not followed at the moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Violation {
    #[error("it has more than {0} keys")]
    Keys(usize),
    #[error("its keys and values have more than {} MiB", .0 >> 20)]
    Bytes(usize),
    #[error("it changes more than {0} times a second")]
    Changes(u32),
    #[error("one answer of the store is larger than {} MiB", crate::core::pages::MAX_MESSAGE >> 20)]
    Answer,
    #[error("the store sends keys that are out of order, or were not asked for")]
    Order,
    #[error("the store's list does not end")]
    EndlessList,
    #[error("the store names revision {0}, which no store has")]
    Revision(Revision),
}

/// An amount of keys.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Size {
    pub(super) keys: usize,
    pub(super) bytes: usize,
}

#[derive(Debug)]
pub(super) struct Guard {
    limits: Limits,
    violation: Option<Violation>,
    pause: Backoff,
    /// Changes that the rate has not paid for yet, as of that time.
    debt: Option<(f64, Instant)>,
    /// The list that is going on: when its first page came, its pages, and their content.
    list: Option<(Instant, usize, Size)>,
}

// === impl Size ===

impl Size {
    /// What it costs to apply these keys, in changes.
    pub(super) fn cost(self) -> f64 {
        self.keys as f64 + self.bytes as f64 / BYTES_PER_CHANGE
    }
}

// === impl Guard ===

impl Guard {
    pub(super) fn new(limits: Limits) -> Self {
        Self { limits, violation: None, pause: PAUSE, debt: None, list: None }
    }

    pub(super) fn violation(&self) -> Option<Violation> {
        self.violation
    }

    /// Records a violation, and returns the pause before the next list.
    pub(super) fn violated(&mut self, violation: Violation, held: Size, jitter: f64) -> Duration {
        self.violation = Some(violation);
        let Violation::Changes(rate) = violation else { return self.pause.next(jitter) };
        // Long enough to pay for the list, too.
        let owed = self.debt.map_or(0.0, |(debt, _)| debt) - burst(held) + 1.25 * held.cost();
        Duration::from_secs_f64(owed.max(0.0) / f64::from(rate)).max(LEAST_PAUSE)
    }

    pub(super) fn clear_violation(&mut self) {
        self.violation = None;
        self.pause.reset();
    }

    pub(super) fn start_list(&mut self) {
        self.list = None;
    }

    /// Checks a page that was asked for with this range.
    pub(super) fn check_page(&mut self, now: Instant, asked: &Range, page: &RangeResult) -> Result<(), Violation> {
        check_revision(page.header.revision)?;
        page.kvs.iter().try_for_each(|kv| check_revision(kv.mod_revision))?;
        if !page.kvs.iter().all(|kv| asked.contains(&kv.key)) || !page.kvs.is_sorted_by(|a, b| a.key < b.key) {
            return Err(Violation::Order);
        }
        let (since, pages, size) = self.list.get_or_insert((now, 0, Size::default()));
        // An honest store says how many keys are left, so too many are refused before any is applied.
        let announced = size.keys.saturating_add(page.count.max(page.kvs.len()));
        *pages += 1;
        size.keys += page.kvs.len();
        size.bytes += page.kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum::<usize>();
        let is_thin = size.keys < *pages * LEAST_PAGE.keys && size.bytes < *pages * LEAST_PAGE.bytes;
        let is_late = now.saturating_duration_since(*since) > MAX_LIST_TIME;
        if page.more && (page.kvs.is_empty() || is_late || (*pages > FREE_PAGES && is_thin)) {
            return Err(Violation::EndlessList);
        }
        let bytes = size.bytes;
        self.check_size(Size { keys: announced, bytes })
    }

    pub(super) fn check_size(&self, size: Size) -> Result<(), Violation> {
        let Limits { keys, bytes, .. } = self.limits;
        if size.keys > keys {
            return Err(Violation::Keys(keys));
        }
        if size.bytes > bytes {
            return Err(Violation::Bytes(bytes));
        }
        Ok(())
    }

    /// Counts work, in changes.
    pub(super) fn spend(&mut self, now: Instant, cost: f64) {
        let rate = f64::from(self.limits.changes_per_sec);
        let left =
            |(debt, at): (f64, Instant)| (debt - now.saturating_duration_since(at).as_secs_f64() * rate).max(0.0);
        self.debt = Some((self.debt.map_or(0.0, left) + cost, now));
    }

    pub(super) fn check_rate(&self, held: Size) -> Result<(), Violation> {
        let rate = self.limits.changes_per_sec;
        match self.debt {
            Some((debt, _)) if rate > 0 && debt > burst(held) => Err(Violation::Changes(rate)),
            _ => Ok(()),
        }
    }
}

/// A cluster that restarts writes all its keys again, and may do so a few times in a row.
fn burst(held: Size) -> f64 {
    BURST + 3.0 * held.cost()
}

pub(super) fn check_revision(revision: Revision) -> Result<(), Violation> {
    if (1..MAX_REVISION).contains(&revision) { Ok(()) } else { Err(Violation::Revision(revision)) }
}

/// The key, or its beginning with its length. No reader accepts the short form: names have no blanks.
pub(super) fn shorten(key: Bytes) -> Bytes {
    if key.len() <= MAX_KEY {
        return key;
    }
    [&key[..MAX_KEY], format!(" (cut off, {} bytes)", key.len()).as_bytes()].concat().into()
}
