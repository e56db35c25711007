//! Limits keys that change constantly to one change per second, so that another cluster cannot keep our kernel busy.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use kvstore::Event;

/// The window in which the changes of a key are counted.
pub const FLAP_WINDOW: Duration = Duration::from_secs(1);

/// How many changes of a key are applied at once within a window. A pod that is rescheduled changes its key a few times a
/// second. A measurement that waits for each change to arrive before it makes the next one makes about a hundred.
pub const FLAP_MAX_CHANGES: u32 = 200;

/// Counts changes by key. Of a key with too many changes it keeps the last one for the next window.
#[derive(Debug, Default)]
pub(super) struct FlapDamping {
    since: Option<Instant>,
    counts: BTreeMap<String, u32>,
    deferred: BTreeMap<String, Event>,
    /// Changes were deferred in the window before.
    probation: bool,
}

// === impl FlapDamping ===

impl FlapDamping {
    /// Returns the event if it may be applied now. Otherwise keeps it, in place of an earlier one of the same key.
    pub(super) fn admit(&mut self, now: Instant, name: &str, event: Event) -> Option<Event> {
        let since = *self.since.get_or_insert(now);
        if now.saturating_duration_since(since) >= FLAP_WINDOW && self.deferred.is_empty() {
            self.since = Some(now);
            self.counts.clear();
            self.probation = false;
        }
        let count = self.counts.entry(name.to_owned()).or_default();
        *count += 1;
        if *count <= FLAP_MAX_CHANGES {
            return Some(event);
        }
        self.deferred.insert(name.to_owned(), event);
        None
    }

    /// The deferred changes, once their window is over. Their keys may change only once in the next window, too.
    pub(super) fn take_due(&mut self, now: Instant) -> Vec<Event> {
        if self.poll_timeout().is_none_or(|at| at > now) {
            return Vec::new();
        }
        self.probation = false;
        self.take_all(now)
    }

    /// The deferred changes, without waiting for the end of the window.
    pub(super) fn take_all(&mut self, now: Instant) -> Vec<Event> {
        let deferred = std::mem::take(&mut self.deferred);
        if !deferred.is_empty() {
            self.since = Some(now);
            self.probation = true;
            self.counts = deferred.keys().map(|name| (name.clone(), FLAP_MAX_CHANGES)).collect();
        }
        deferred.into_values().collect()
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.is_flapping().then(|| self.since.map(|since| since + FLAP_WINDOW)).flatten()
    }

    /// Whether changes are deferred, or were in the window before.
    pub(super) fn is_flapping(&self) -> bool {
        self.probation || !self.deferred.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::tests::kv;

    #[test]
    fn a_flapping_key_is_applied_once_a_second_and_others_at_once() {
        let start = Instant::now();
        let (mut damping, mut applied, mut last) = (FlapDamping::default(), 0, 0);
        // A thousand changes a second for five seconds.
        for change in 0..5000 {
            let now = start + Duration::from_millis(change);
            applied += damping.take_due(now).len();
            let event = Event::Modified(kv("p/a", "x", change as i64));
            applied += usize::from(damping.admit(now, "a", event).is_some());
            if change == 2500 {
                assert!(damping.admit(now, "b", Event::Created(kv("p/b", "x", 1))).is_some());
            }
        }
        assert!((204..=206).contains(&applied), "two hundred at first, then one a second: {applied}");
        for event in damping.take_due(start + Duration::from_secs(7)) {
            if let Event::Modified(kv) = event {
                last = kv.mod_revision;
            }
        }
        assert_eq!((last, damping.deferred.len()), (4999, 0), "the last change is never lost");
        // After a quiet second it is as others.
        let quiet = start + Duration::from_secs(9);
        assert!(damping.admit(quiet, "a", Event::Modified(kv("p/a", "x", 5001))).is_some());
    }
}
