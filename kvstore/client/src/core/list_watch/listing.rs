//! Reads a list page by page, and reports how it differs from what the reader holds.

use std::time::{Duration, Instant};

use bytes::Bytes;

use super::guard::{Guard, QUIET_PERIOD, Size};
use super::{Effect, Event, ListWatch, Next, State, Store, Violation, known};
use crate::{Cause, Error, KeyValue, Range, RangeResult, Revision};

/// Keys of a list that a reader with limits gets at once, so that readers of other stores take turns with it.
const CHUNK: usize = 256;

#[derive(Debug, Default)]
pub(super) struct Listing {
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

impl ListWatch {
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
        self.watch_after(revision);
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

    pub(super) fn list(&mut self) {
        self.known.start_list();
        self.guard.iter_mut().for_each(Guard::start_list);
        self.listing = Listing::default();
        self.state = State::Listing;
        self.ask_page();
    }

    pub(super) fn ask_page(&mut self) {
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
}
