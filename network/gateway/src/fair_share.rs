//! Chooses what to leave out of an object that many namespaces share, so that one tenant cannot push out another.

use std::collections::{BTreeMap, BinaryHeap};

/// An object of Kubernetes may have 1.5 MiB.
pub(crate) const MAX_BYTES: usize = 1_300_000;

/// What a route or an Ingress adds to the object.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Part<'a> {
    pub(crate) position: usize,
    pub(crate) namespace: &'a str,
    pub(crate) bytes: usize,
}

/// The parts of one namespace. They are ordered by their size.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
struct Share<'a> {
    bytes: usize,
    parts: Vec<Part<'a>>,
}

/// The positions to leave out of an object of `total` bytes: the namespace that takes the most loses its last part, until the
/// rest fits.
pub(crate) fn left_out<'a>(total: usize, parts: impl IntoIterator<Item = Part<'a>>) -> Vec<usize> {
    let mut excess = total.saturating_sub(MAX_BYTES);
    if excess == 0 {
        return Vec::new();
    }
    let mut shares: BTreeMap<&str, Share<'_>> = BTreeMap::new();
    for part in parts {
        let share = shares.entry(part.namespace).or_default();
        share.bytes += part.bytes;
        share.parts.push(part);
    }
    let mut shares: BinaryHeap<_> = shares.into_values().collect();
    let mut positions = Vec::new();
    while let Some(mut largest) = shares.pop().filter(|_| excess > 0) {
        let Some(last) = largest.parts.pop() else { continue };
        excess = excess.saturating_sub(last.bytes);
        largest.bytes -= last.bytes;
        positions.push(last.position);
        shares.push(largest);
    }
    positions
}
