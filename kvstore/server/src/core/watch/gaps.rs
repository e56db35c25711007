//! Stretches of the history in which a lagging watch found no event. Equal watches need not search them again.

use std::ops::Range;

/// So many are kept: the newest, which may still grow, and the longest.
const MAX_GAPS: usize = 16;

/// Ranges of revisions that do not touch each other.
#[derive(Debug, Default)]
pub(super) struct Gaps(Vec<Range<i64>>);

impl Gaps {
    /// The first revision from this one on that may have an event.
    pub(super) fn skip(&self, from: i64) -> i64 {
        self.0.iter().find(|gap| gap.contains(&from)).map_or(from, |gap| gap.end)
    }

    pub(super) fn add(&mut self, found: Range<i64>) {
        let touching = self.0.extract_if(.., |gap| gap.start <= found.end && found.start <= gap.end);
        let merged = touching.fold(found.clone(), |all, gap| all.start.min(gap.start)..all.end.max(gap.end));
        self.0.sort_unstable_by_key(|gap| gap.start - gap.end);
        self.0.truncate(MAX_GAPS - 1);
        self.0.push(merged);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_merge_only_without_a_revision_between_them_and_long_ones_stay() {
        let mut gaps = Gaps::default();
        [10..20, 30..40, 20..30, 41..50].into_iter().for_each(|gap| gaps.add(gap));
        (10..100).for_each(|later| gaps.add(later * 10..later * 10 + 2));
        assert_eq!([9, 10, 39, 40, 41, 990].map(|from| gaps.skip(from)), [9, 40, 40, 40, 50, 992]);
        assert_eq!(gaps.0.len(), MAX_GAPS);
    }
}
