//! Leaves routes out until the listener of a port fits into one object.

use std::collections::{BTreeMap, BTreeSet};

use super::attach::{Attached, Place};
use crate::listener::Listener;
use crate::resources::{Size, size};

/// An object of Kubernetes may have 1.5 MiB.
const MAX_BYTES: usize = 1_300_000;

/// `build` gets the positions of the routes to leave out. The namespace that takes the most loses its youngest ones, so that one
/// tenant cannot push out another.
pub(super) fn fit(
    routes: &mut [Attached<'_>],
    (place, port): (Place<'_>, u16),
    build: impl Fn(&[Attached<'_>], &BTreeSet<usize>) -> Listener,
) -> Listener {
    let mut left_out = BTreeSet::new();
    loop {
        let listener = build(routes, &left_out);
        let more = excess(&size(&listener), routes);
        if more.is_empty() {
            left_out.into_iter().for_each(|position| routes[position].leave_out(place, port));
            return listener;
        }
        left_out.extend(more);
    }
}

fn excess(Size { total, by_owner }: &Size, routes: &[Attached<'_>]) -> Vec<usize> {
    let (mut excess, mut left_out) = (total.saturating_sub(MAX_BYTES), Vec::new());
    let mut by_namespace: BTreeMap<&str, (usize, Vec<usize>)> = BTreeMap::new();
    for (position, bytes) in by_owner.iter().filter(|_| excess > 0) {
        let (sum, positions) = by_namespace.entry(&routes[*position].meta.namespace).or_default();
        *sum += bytes;
        positions.push(*position);
    }
    let mut largest: std::collections::BinaryHeap<_> = by_namespace.into_values().collect();
    while let Some((sum, mut positions)) = largest.pop().filter(|_| excess > 0) {
        let Some(youngest) = positions.pop() else { continue };
        excess = excess.saturating_sub(by_owner[&youngest]);
        left_out.push(youngest);
        largest.push((sum - by_owner[&youngest], positions));
    }
    left_out
}
