//! What happened when, in seconds since the scenario began.

use std::time::Instant;

use serde::Serialize;

/// A scenario's events, in order.
#[derive(Debug)]
pub struct Timeline {
    start: Instant,
    pub(crate) entries: Vec<Entry>,
    spans: Vec<Span>,
}

/// Something that lasted, in seconds since the scenario began.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Span {
    /// What kind of thing.
    pub kind: SpanKind,
    /// Spans of one name share a lane of the picture.
    pub name: String,
    /// When it began.
    pub from: f64,
    /// When it ended.
    pub until: f64,
}

/// What lasted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum SpanKind {
    /// Something was broken.
    Fault,
    /// An agent reported a problem.
    Alarm,
}

/// One event.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Entry {
    /// Seconds since the scenario began.
    pub at: f64,
    /// What kind of event.
    pub kind: EntryKind,
    /// What happened.
    pub text: String,
}

/// What kind of event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum EntryKind {
    /// Something was broken.
    Inject,
    /// Proof that it is broken.
    Evidence,
    /// It was mended.
    Heal,
    /// The run changed an object, so that the clusters have something to catch up with.
    Change,
    /// What an agent said of itself meanwhile.
    Said,
    /// Something was seen to hold.
    Check,
}

// === impl Timeline ===

impl Default for Timeline {
    fn default() -> Self {
        Self::new()
    }
}

impl Timeline {
    /// Begins now.
    pub fn new() -> Self {
        Self { start: Instant::now(), entries: Vec::new(), spans: Vec::new() }
    }

    /// Adds what happens now.
    pub fn add(&mut self, kind: EntryKind, text: impl Into<String>) {
        self.entries.push(Entry { at: self.seconds(Instant::now()), kind, text: text.into() });
    }

    /// Adds what has lasted.
    pub fn add_span(&mut self, kind: SpanKind, name: impl Into<String>, from: Instant, until: Instant) {
        self.spans.push(Span { kind, name: name.into(), from: self.seconds(from), until: self.seconds(until) });
    }

    /// The seconds from the beginning until then.
    pub fn seconds(&self, at: Instant) -> f64 {
        at.saturating_duration_since(self.start).as_secs_f64()
    }

    /// Where none were added, a fault lasts until the next repair.
    pub(crate) fn spans(&self) -> Vec<Span> {
        if !self.spans.is_empty() {
            return self.spans.clone();
        }
        let injected = self.entries.iter().enumerate().filter(|(_, entry)| entry.kind == EntryKind::Inject);
        let span = |(at, entry): (usize, &Entry)| {
            let repair = self.entries[at..].iter().find(|later| later.kind == EntryKind::Heal).or(self.entries.last());
            let until = repair.map_or(entry.at, |repair| repair.at);
            Span { kind: SpanKind::Fault, name: "fault".to_owned(), from: entry.at, until }
        };
        injected.map(span).collect()
    }
}
