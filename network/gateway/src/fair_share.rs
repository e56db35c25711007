//! Chooses what to leave out of an object that many namespaces share, so that one tenant cannot push out another.

use std::collections::{BTreeMap, BinaryHeap};

/// An object of Kubernetes may have 1.5 MiB.
pub(crate) const MAX_BYTES: usize = 1_300_000;

/// What a route, an Ingress or a ListenerSet adds to the whole.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Part<'a> {
    pub(crate) position: usize,
    pub(crate) namespace: &'a str,
    pub(crate) size: usize,
}

/// The parts of one namespace. They are ordered by their size.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
struct Share<'a> {
    size: usize,
    parts: Vec<Part<'a>>,
}

/// The positions to leave out of a whole that is too large by `excess`: the namespace that takes the most loses its last part, until the
/// rest fits.
pub(crate) fn left_out<'a>(excess: usize, parts: impl IntoIterator<Item = Part<'a>>) -> Vec<usize> {
    left_out_beside(excess, [], parts)
}

/// The same, where namespaces also take `fixed` sizes, which cannot be left out.
pub(crate) fn left_out_beside<'a>(
    mut excess: usize,
    fixed: impl IntoIterator<Item = (&'a str, usize)>,
    parts: impl IntoIterator<Item = Part<'a>>,
) -> Vec<usize> {
    if excess == 0 {
        return Vec::new();
    }
    let begin = |(namespace, size)| (namespace, Share { size, parts: Vec::new() });
    let mut shares: BTreeMap<&str, Share<'_>> = fixed.into_iter().map(begin).collect();
    for part in parts {
        let share = shares.entry(part.namespace).or_default();
        share.size += part.size;
        share.parts.push(part);
    }
    let mut shares: BinaryHeap<_> = shares.into_values().collect();
    let mut positions = Vec::new();
    while let Some(mut largest) = shares.pop().filter(|_| excess > 0) {
        let Some(last) = largest.parts.pop() else { continue };
        excess = excess.saturating_sub(last.size);
        largest.size -= last.size;
        positions.push(last.position);
        shares.push(largest);
    }
    positions
}
