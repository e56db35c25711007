//! The keys of a request: a single key, a range, or all keys from one on.

use bytes::Bytes;

use super::name::Name;

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct Span {
    start: Bytes,
    end: End,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum End {
    /// A single key.
    One,
    /// Up to this key, exclusive.
    Before(Bytes),
    None,
}

// === impl Span ===

impl Span {
    /// From the fields `key` and `range_end` of a request. An empty end means a single key, and a zero byte means no
    /// end.
    pub(crate) fn new(key: Bytes, range_end: Bytes) -> Self {
        let end = match &range_end[..] {
            [] => End::One,
            [0] => End::None,
            _ => End::Before(range_end),
        };
        Self { start: key, end }
    }

    pub(crate) fn one(&self) -> Option<&[u8]> {
        (self.end == End::One).then_some(&self.start[..])
    }

    pub(crate) fn start(&self) -> &[u8] {
        &self.start
    }

    /// Whether the span contains `key`, which is not before its start.
    pub(crate) fn reaches_name(&self, key: Name) -> bool {
        match &self.end {
            End::One => key.compare(&self.start).is_eq(),
            End::Before(end) => key.compare(end).is_lt(),
            End::None => true,
        }
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        self.contains_name(Name::whole(key))
    }

    pub(crate) fn contains_name(&self, key: Name) -> bool {
        key.compare(&self.start).is_ge() && self.reaches_name(key)
    }

    /// The exclusive end; `None` if there is no end. Not for single keys.
    pub(crate) fn before(&self) -> Option<&[u8]> {
        match &self.end {
            End::Before(end) => Some(end),
            End::One | End::None => None,
        }
    }

    /// Whether the range contains no keys.
    pub(crate) fn is_empty(&self) -> bool {
        matches!(&self.end, End::Before(end) if *end <= self.start)
    }
}
