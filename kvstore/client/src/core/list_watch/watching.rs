//! Checks and reports what a watch sends.

use std::time::Instant;

use super::guard::{self, Size};
use super::{Event, ListWatch, Next, State, Violation, known};
use crate::{Cause, Error, KeyEvent, WatchBatch};

impl ListWatch {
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
        let changes_the_past = |event: &KeyEvent| match event {
            KeyEvent::Put(kv) => kv.mod_revision <= store.revision,
            // A resumed watch repeats the deletes since the newest put.
            KeyEvent::Delete { key, revision } => *revision <= store.revision && self.known.contains(key),
        };
        if foreign || batch.events.iter().any(changes_the_past) {
            // Another store answers, or this one has another history.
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
}
