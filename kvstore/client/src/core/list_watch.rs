//! Decides how a prefix is listed and watched, and how that resumes after an interruption.
//!
//! ```text
//! empty ──> listing ──> watching ──(watch ended)──> waiting ──> proving ──same store──> watching
//!              ^                                                   │
//!              └───────(compacted, a gap, or another store)────────┘
//! ```
//! The list is linearizable and reads all pages at one revision; the watch starts right after that revision. A page
//! that fails is requested again from the last known key. If that key is unchanged, the store is still the same.
//!
//! After any other interruption, the store must first prove that it is the same. Then the watch resumes, or a new list
//! reports what has changed, including deletes. A store that fails the proof is listed from the start, and no key is
//! reported as deleted: the reader decides about those that are missing.
//!
//! etcd's cluster id is not enough as proof, because a wiped store gets the same one. So the revision must not be lower
//! than ours either, and the newest put that we know must still be readable, now or at its own revision.
//!
//! That proves the history only up to this put: a store that came back from a later image may have gone another way since. So
//! it must also have as many keys at our revision as we do, and the watch resumes right after the put. If it then tells of
//! anything up to our revision but the deletes of keys that we lack, a list finds the difference.
//!
//! A store that is not trusted is followed within [`Limits`].

mod guard;
mod known;
mod listing;
mod watching;

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use bytes::Bytes;
use runtime::Backoff;

use self::guard::Guard;
pub use self::guard::{Limits, Violation};
use self::known::Known;
use self::listing::Listing;
use super::pages::Pages;
use crate::{Cause, Error, Header, KeyValue, Range, RangeResult, Revision};

/// It begins as Cilium's does, but ends far below its minute, so that a store that returns is followed within seconds. A
/// refused connection costs the store nothing.
const RETRY: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(3));

/// What a reader learns, in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    Created(KeyValue),
    Modified(KeyValue),
    /// There was a delete event, or a newer list of the same store lacks the key.
    Deleted {
        key: Bytes,
        revision: Revision,
    },
    /// The first list is complete. It comes only once.
    ListDone,
    /// The store may have been replaced or restored. Keys that it lacks are not reported as
    /// deleted; the next `Relisted` counts them.
    StoreUnknown,
    /// A later list is complete. `unproven` keys are kept although the store lacks them, until
    /// they appear, are deleted there, or their absence is accepted. It also comes without a list, once
    /// the watch has reported the last of them.
    Relisted {
        unproven: usize,
    },
}

/// What the driver must do. At most one request is in flight; a new one ends an open watch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Answer with `handle_proof`.
    Prove(Range),
    /// Answer with `handle_page`.
    List(Range),
    /// Answer with `handle_batch` for each batch, and for the error that ends it.
    Watch {
        range: Range,
        from: Revision,
    },
    Emit(Vec<Event>),
}

#[derive(Debug)]
pub struct ListWatch {
    /// The range that is followed, without a revision.
    whole: Range,
    state: State,
    /// The current list, or the last one.
    listing: Listing,
    known: Known,
    /// The store as we know it; `None` before the first answer, and after a store was found unknown.
    store: Option<Store>,
    pages: Pages,
    backoff: Backoff,
    done: bool,
    /// The reader asked for the next list, so it does not count against the store's rate.
    is_wanted: bool,
    /// `None` for a store that is trusted.
    guard: Option<Guard>,
    /// When the last violation is cleared, if the watch is still running then.
    violation_ends: Option<Instant>,
    effects: VecDeque<Effect>,
}

#[derive(Debug)]
struct Store {
    cluster_id: u64,
    /// All changes up to this revision have been reported.
    revision: Revision,
    /// The newest put under the prefix.
    newest: Option<KeyValue>,
}

#[derive(Debug)]
enum State {
    Empty,
    Waiting {
        until: Instant,
        next: Next,
    },
    /// `old`: this is the second request, for the key at its own revision.
    Proving {
        old: bool,
        next: Next,
    },
    /// The last part of the proof, if our revision is later than the newest put.
    Counting,
    Listing,
    Watching,
}

/// What to do once the store is proven to be the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Next {
    Watch,
    List,
    /// Continue the interrupted list.
    Page,
}

// === impl ListWatch ===

impl ListWatch {
    pub fn new(prefix: impl Into<Bytes>) -> Self {
        let prefix = prefix.into();
        Self::of(Range::prefix(prefix.clone()), prefix)
    }

    /// Follows a single key. It needs no permission to read the keys that have it as a prefix.
    pub fn key(key: impl Into<Bytes>) -> Self {
        let key = key.into();
        Self::of(Range::key(key.clone()), key)
    }

    fn of(whole: Range, prefix: Bytes) -> Self {
        Self {
            known: Known::new(prefix),
            whole,
            state: State::Empty,
            listing: Listing::default(),
            store: None,
            pages: Pages::new(),
            backoff: RETRY,
            done: false,
            is_wanted: false,
            guard: None,
            violation_ends: None,
            effects: VecDeque::new(),
        }
    }

    /// Follows within limits. Whenever [`violation`](Self::violation) changes, an empty list of events is emitted.
    pub fn limit(&mut self, limits: Limits) {
        self.guard = Some(Guard::new(limits));
    }

    /// The limit that the store has violated recently.
    pub fn violation(&self) -> Option<Violation> {
        self.guard.as_ref().and_then(Guard::violation)
    }

    pub fn poll_effect(&mut self) -> Option<Effect> {
        if matches!(self.state, State::Empty) {
            self.list();
        }
        self.effects.pop_front()
    }

    pub fn poll_timeout(&self) -> Option<Instant> {
        match self.state {
            State::Waiting { until, .. } => Some(until),
            State::Watching => self.violation_ends,
            _ => None,
        }
    }

    pub fn handle_timeout(&mut self, now: Instant) {
        if let State::Waiting { until, next } = self.state
            && until <= now
        {
            self.resume(next);
        }
        if matches!(self.state, State::Watching)
            && self.violation_ends.take_if(|at| *at <= now).is_some()
            && let Some(guard) = &mut self.guard
        {
            guard.clear_violation();
            self.effects.push_back(Effect::Emit(Vec::new()));
        }
    }

    /// Starts a new list, unless a list or a proof is in progress.
    pub fn handle_relist(&mut self) {
        if matches!(self.state, State::Watching) {
            self.is_wanted = true;
            self.resume(Next::List);
        }
    }

    /// Reports the unproven keys as deleted. The reader has decided that they are gone.
    pub fn handle_accept_absence(&mut self) {
        let revision = self.store.as_ref().map_or(0, |s| s.revision);
        let events = self.known.take_unproven().map(|key| Event::Deleted { key, revision }).collect();
        self.emit(events);
    }

    /// The same for some of them.
    pub fn handle_accept_absence_of(&mut self, mut is_gone: impl FnMut(&[u8]) -> bool) {
        let revision = self.store.as_ref().map_or(0, |store| store.revision);
        let keys: Vec<Bytes> = self.known.unproven_keys().filter(|key| is_gone(key)).collect();
        if keys.is_empty() {
            return;
        }
        for key in &keys {
            self.known.forget(key);
        }
        self.emit(keys.into_iter().map(|key| Event::Deleted { key, revision }).collect());
        // Otherwise a list is to come, which counts by itself.
        if self.known.unproven() == 0 && !matches!(self.state, State::Listing) && self.store.is_some() {
            self.emit(vec![Event::Relisted { unproven: 0 }]);
        }
    }

    pub fn handle_proof(&mut self, now: Instant, answer: Result<RangeResult, Error>, jitter: f64) {
        if matches!(self.state, State::Counting) {
            return self.handle_count(now, answer, jitter);
        }
        let State::Proving { old, next } = self.state else { return };
        let Some(store) = &self.store else { return };
        let same = |found: &RangeResult| {
            let newest = store.newest.as_ref();
            found.kvs.first().zip(newest).is_some_and(|(a, b)| (a.mod_revision, &a.value) == (b.mod_revision, &b.value))
        };
        match answer {
            Ok(found) if found.header.cluster_id != store.cluster_id => self.unknown(),
            Ok(found) if found.header.revision < store.revision => self.unknown(),
            Ok(found) if same(&found) => match next {
                Next::Watch => self.count(),
                Next::List | Next::Page => self.list(),
            },
            // Overwritten or deleted since: it must still be readable as it was.
            Ok(_) if !old => self.prove(true, next),
            Ok(_) => self.unknown(),
            Err(error) => match error.cause {
                Cause::Compacted(_) | Cause::FutureRevision | Cause::ClusterChanged { .. } => self.unknown(),
                _ => self.wait(now, jitter, next),
            },
        }
    }

    fn handle_count(&mut self, now: Instant, answer: Result<RangeResult, Error>, jitter: f64) {
        let Some(Store { newest: Some(newest), .. }) = &self.store else { return self.list() };
        match answer {
            Ok(found) if found.count == self.known.proven() => self.watch_after(newest.mod_revision),
            Ok(_) | Err(Error { cause: Cause::Compacted(_), .. }) => self.list(),
            Err(error) => self.wait(now, jitter, if error.is_retryable() { Next::Watch } else { Next::List }),
        }
    }

    /// Notes a key, if the limits leave room for it.
    fn see(&mut self, mut kv: KeyValue) -> Result<(known::Was, KeyValue), Violation> {
        if let Some(guard) = &self.guard {
            kv.key = guard::shorten(kv.key);
            guard.check_size(self.known.size_with(&kv.key, kv.value.len()))?;
        }
        Ok((self.known.see(&kv.key, kv.mod_revision, kv.value.len()), kv))
    }

    /// Ends the list or the watch, and lists again after a pause.
    fn stop(&mut self, now: Instant, violation: Violation, jitter: f64) {
        let Some(guard) = &mut self.guard else { return };
        if guard.violation() != Some(violation) {
            self.effects.push_back(Effect::Emit(Vec::new()));
        }
        let pause = guard.violated(violation, self.known.size(), jitter);
        self.state = State::Waiting { until: now + pause, next: Next::List };
    }

    /// The store that is followed, and the revision up to which it has been read. `None` until that store is listed.
    pub fn position(&self) -> Option<Header> {
        self.store.as_ref().map(|store| Header { cluster_id: store.cluster_id, revision: store.revision })
    }

    /// Whether an open watch is still needed.
    pub fn is_watching(&self) -> bool {
        matches!(self.state, State::Watching)
    }

    fn emit(&mut self, events: Vec<Event>) {
        if !events.is_empty() {
            self.effects.push_back(Effect::Emit(events));
        }
    }

    fn wait(&mut self, now: Instant, jitter: f64, next: Next) {
        let delay: Duration = self.backoff.next(jitter);
        self.state = State::Waiting { until: now + delay, next };
    }

    /// Checks first that the store is still the same.
    fn resume(&mut self, next: Next) {
        match &self.store {
            // The page itself is the proof.
            _ if next == Next::Page => {
                self.state = State::Listing;
                self.ask_page();
            }
            Some(store) if store.newest.is_some() => self.prove(false, next),
            // We have no key of that store, so none can be lost.
            _ => self.list(),
        }
    }

    fn prove(&mut self, old: bool, next: Next) {
        let Some(newest) = self.store.as_ref().and_then(|store| store.newest.as_ref()) else { return self.list() };
        let revision = if old { newest.mod_revision } else { 0 };
        self.effects.push_back(Effect::Prove(Range::key(newest.key.clone()).at(revision)));
        self.state = State::Proving { old, next };
    }

    fn count(&mut self) {
        let Some(Store { revision, newest: Some(newest), .. }) = &self.store else { return self.list() };
        if newest.mod_revision >= *revision {
            return self.watch_after(*revision);
        }
        self.effects.push_back(Effect::Prove(self.whole.clone().limit(1).at(*revision)));
        self.state = State::Counting;
    }

    fn unknown(&mut self) {
        self.store = None;
        self.known.mark_unproven();
        self.emit(vec![Event::StoreUnknown]);
        self.list();
    }

    fn watch_after(&mut self, revision: Revision) {
        self.effects.push_back(Effect::Watch { range: self.whole.clone(), from: revision.saturating_add(1) });
        self.state = State::Watching;
    }
}

#[cfg(test)]
mod limit_tests;
#[cfg(test)]
mod tests;
