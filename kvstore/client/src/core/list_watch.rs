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
//! A store that is not trusted is followed within [`Limits`].

mod guard;
mod known;

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use bytes::Bytes;
use runtime::Backoff;

use self::guard::{Guard, QUIET_PERIOD, Size};
pub use self::guard::{Limits, Violation};
use self::known::Known;
use super::pages::Pages;
use crate::{Cause, Error, KeyEvent, KeyValue, Range, RangeResult, Revision, WatchBatch};

/// It begins as Cilium's does, but ends far below its minute, so that a store that returns is followed within seconds. A
/// refused connection costs the store nothing.
const RETRY: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(3));

/// Keys of a list that a reader with limits gets at once, so that readers of other stores take turns with it.
const CHUNK: usize = 256;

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

#[derive(Debug, Default)]
struct Listing {
    /// The first page's revision, to which the others are pinned; 0 before it.
    revision: Revision,
    cluster_id: u64,
    /// The last key of the last page.
    last: Option<KeyValue>,
    /// The next page begins with that key, and not after it.
    again: bool,
    newest: Option<KeyValue>,
    /// The limit that made this list leave keys out. Keys that it will report as deleted still count against it.
    exceeded: Option<Violation>,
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

    pub fn handle_proof(&mut self, now: Instant, answer: Result<RangeResult, Error>, jitter: f64) {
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
                Next::Watch => self.watch(),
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

    /// `took` is the time from the request to the response.
    pub fn handle_page(&mut self, now: Instant, took: Duration, answer: Result<RangeResult, Error>, jitter: f64) {
        if !matches!(self.state, State::Listing) {
            return;
        }
        let mut page = match answer {
            Ok(page) => page,
            Err(error) => return self.handle_no_page(now, &error, jitter),
        };
        let asked = self.next_page();
        if let Some(Err(violation)) = self.guard.as_mut().map(|guard| guard.check_page(now, &asked, &page)) {
            return self.stop(now, violation, jitter);
        }
        if let Some(store) = &self.store
            && (page.header.cluster_id != store.cluster_id || page.header.revision < store.revision)
        {
            return self.unknown();
        }
        let listing = &mut self.listing;
        let again = std::mem::take(&mut listing.again);
        // An empty page ends the list, even if the store claims to have more.
        let more = page.more && (again || !page.kvs.is_empty());
        if again {
            let same = |(a, b): (&KeyValue, &KeyValue)| {
                (&a.key, a.mod_revision, &a.value) == (&b.key, b.mod_revision, &b.value)
            };
            if page.header.cluster_id != listing.cluster_id
                || !page.kvs.first().zip(listing.last.as_ref()).is_some_and(same)
            {
                // The first list has not been reported as complete yet, so it can simply start again.
                return if self.store.is_some() { self.unknown() } else { self.wait(now, jitter, Next::List) };
            }
            page.kvs.remove(0);
            self.backoff.reset();
        }
        if listing.revision == 0 {
            (listing.revision, listing.cluster_id) = (page.header.revision, page.header.cluster_id);
        }
        let revision = listing.revision;
        let bytes = page.kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum();
        self.pages.learn(page.kvs.len(), bytes, took, page.more);
        let newest = page.kvs.iter().chain(&listing.newest).max_by_key(|kv| kv.mod_revision).cloned();
        listing.newest = newest.clone();
        listing.last = page.kvs.last().or(listing.last.as_ref()).cloned();
        let mut events = self.see_page(now, page.kvs, bytes);
        if more {
            self.emit(events);
            return self.ask_page();
        }
        events.extend(self.known.take_absent().map(|key| Event::Deleted { key, revision }));
        events.push(if self.done { Event::Relisted { unproven: self.known.unproven() } } else { Event::ListDone });
        self.done = true;
        self.emit(events);
        self.store = Some(Store { cluster_id: page.header.cluster_id, revision, newest });
        self.is_wanted = false;
        self.backoff.reset();
        if let Some(violation) = std::mem::take(&mut self.listing).exceeded {
            return self.stop(now, violation, jitter);
        }
        self.violation_ends = self.violation().map(|_| now + QUIET_PERIOD);
        self.watch();
    }

    /// The changes in a page. With limits, all but the last few are emitted at once.
    fn see_page(&mut self, now: Instant, kvs: Vec<KeyValue>, bytes: usize) -> Vec<Event> {
        // To read a key that has not changed costs a fraction of a change.
        let mut cost = Size { keys: kvs.len(), bytes }.cost() / 4.0;
        let mut events = Vec::new();
        for kv in kvs {
            match self.see(kv) {
                Ok((known::Was::Absent, kv)) => events.push(Event::Created(kv)),
                Ok((known::Was::Other, kv)) => events.push(Event::Modified(kv)),
                Ok((known::Was::Same, _)) => continue,
                Err(violation) => self.listing.exceeded = Some(violation),
            }
            cost += 1.0;
            if self.guard.is_some() && events.len() == CHUNK {
                self.emit(std::mem::take(&mut events));
            }
        }
        if let Some(guard) = self.guard.as_mut().filter(|_| self.done && !self.is_wanted) {
            guard.spend(now, cost);
        }
        events
    }

    /// Notes a key, if the limits leave room for it.
    fn see(&mut self, mut kv: KeyValue) -> Result<(known::Was, KeyValue), Violation> {
        if let Some(guard) = &self.guard {
            kv.key = guard::shorten(kv.key);
            guard.check_size(self.known.size_with(&kv.key, kv.value.len()))?;
        }
        Ok((self.known.see(&kv.key, kv.mod_revision, kv.value.len()), kv))
    }

    /// Checks what a watch reported, and counts it against the rate.
    fn check_batch(&mut self, now: Instant, answer: &Result<WatchBatch, Error>) -> Result<(), Violation> {
        let Some(guard) = &mut self.guard else { return Ok(()) };
        guard.spend(now, 0.0);
        guard.check_rate(self.known.size())?;
        let events = match answer {
            Ok(batch) => &batch.events[..],
            Err(Error { cause: Cause::TooLarge(_), .. }) => return Err(Violation::Answer),
            Err(_) => &[],
        };
        // A batch without events costs something, too.
        let mut size = Size { keys: events.len().max(1), bytes: 0 };
        for event in events {
            let (key, value, revision) = match event {
                KeyEvent::Put(kv) => (&kv.key, kv.value.len(), kv.mod_revision),
                KeyEvent::Delete { key, revision } => (key, 0, *revision),
            };
            guard::check_revision(revision)?;
            if !self.whole.contains(key) {
                return Err(Violation::Order);
            }
            size.bytes += key.len() + value;
        }
        guard.spend(now, size.cost());
        Ok(())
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

    /// Whether an open watch is still needed.
    pub fn is_watching(&self) -> bool {
        matches!(self.state, State::Watching)
    }

    /// Pages that have been reported are not requested again, as long as the store has their revision.
    fn handle_no_page(&mut self, now: Instant, error: &Error, jitter: f64) {
        match error.cause {
            Cause::TooLarge(_) if self.pages.halve() => return self.ask_page(),
            Cause::TooLarge(_) if self.guard.is_some() => return self.stop(now, Violation::Answer, jitter),
            Cause::Timeout(_) => {
                self.pages.halve();
            }
            _ => {}
        }
        self.listing.again = self.listing.last.is_some() && error.is_retryable();
        self.wait(now, jitter, if self.listing.again { Next::Page } else { Next::List });
    }

    pub fn handle_batch(&mut self, now: Instant, answer: Result<WatchBatch, Error>, jitter: f64) {
        if self.is_watching()
            && let Err(violation) = self.check_batch(now, &answer)
        {
            return self.stop(now, violation, jitter);
        }
        let (State::Watching, Some(store)) = (&self.state, &self.store) else { return };
        let batch = match answer {
            Ok(batch) => batch,
            Err(error) => {
                let next = if matches!(error.cause, Cause::Compacted(_)) { Next::List } else { Next::Watch };
                return self.wait(now, jitter, next);
            }
        };
        let revision_of = |event: &KeyEvent| match event {
            KeyEvent::Put(kv) => kv.mod_revision,
            KeyEvent::Delete { revision, .. } => *revision,
        };
        let foreign = batch.header.cluster_id != store.cluster_id;
        if foreign || batch.events.iter().any(|event| revision_of(event) <= store.revision) {
            // Another store answers, or its revision has gone back.
            return self.wait(now, jitter, Next::List);
        }
        let mut events = Vec::with_capacity(batch.events.len());
        let (mut revision, mut newest, mut exceeded) = (store.revision, None, None);
        let lacked_keys = self.known.unproven() > 0;
        for event in batch.events {
            revision = revision.max(revision_of(&event));
            match event {
                KeyEvent::Put(kv) => {
                    newest = Some(kv.clone());
                    match self.see(kv) {
                        Ok((known::Was::Absent, kv)) => events.push(Event::Created(kv)),
                        Ok((_, kv)) => events.push(Event::Modified(kv)),
                        Err(violation) => exceeded = Some(violation),
                    }
                }
                KeyEvent::Delete { key, revision } => {
                    let key = if self.guard.is_some() { guard::shorten(key) } else { key };
                    if self.known.forget(&key) {
                        events.push(Event::Deleted { key, revision });
                    }
                }
            }
        }
        if let Some(store) = &mut self.store {
            (store.revision, store.newest) = (revision, newest.or(store.newest.take()));
        }
        self.backoff.reset();
        self.emit(events);
        if lacked_keys && self.known.unproven() == 0 {
            self.emit(vec![Event::Relisted { unproven: 0 }]);
        }
        if let Some(violation) = exceeded {
            self.stop(now, violation, jitter);
        }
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

    fn unknown(&mut self) {
        self.store = None;
        self.known.mark_unproven();
        self.emit(vec![Event::StoreUnknown]);
        self.list();
    }

    fn list(&mut self) {
        self.known.start_list();
        self.guard.iter_mut().for_each(Guard::start_list);
        self.listing = Listing::default();
        self.state = State::Listing;
        self.ask_page();
    }

    fn ask_page(&mut self) {
        self.effects.push_back(Effect::List(self.next_page()));
    }

    fn next_page(&self) -> Range {
        let listing = &self.listing;
        let key = match &listing.last {
            None => self.whole.key.clone(),
            Some(last) if listing.again => last.key.clone(),
            // Right after it.
            Some(last) => Bytes::from([&last.key[..], b"\0"].concat()),
        };
        let limit = self.pages.limit().saturating_add(listing.again.into());
        Range { key, ..self.whole.clone() }.limit(limit).at(listing.revision)
    }

    fn watch(&mut self) {
        let from = self.store.as_ref().map_or(0, |store| store.revision) + 1;
        self.effects.push_back(Effect::Watch { range: self.whole.clone(), from });
        self.state = State::Watching;
    }
}

#[cfg(test)]
mod limit_tests;
#[cfg(test)]
mod tests;
