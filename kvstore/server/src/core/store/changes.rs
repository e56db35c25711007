//! Reads the log of changes, for watches.

use super::{Kv, Store, versions::NONE};
use crate::core::span::Span;

/// Keys and versions that [`Store::skip_unchanged`] looks at, at most.
const FEW: usize = 128;

// === impl Store ===

impl Store {
    /// The first revision from this one on that may have changed the range. A small range is answered from its keys, so that
    /// each agent's watch of its own registration does not search the changes of the whole cluster.
    pub(crate) fn skip_unchanged(&self, span: &Span, from: i64) -> i64 {
        let (mut first, mut steps) = (self.revision + 1, 0);
        for id in self.names(span) {
            let mut number = self.keys.newest(id);
            while number != NONE {
                steps += 1;
                if steps > FEW {
                    return from;
                }
                let version = self.versions.get(number);
                if version.revision < from {
                    break;
                }
                (first, number) = (first.min(version.revision), version.older);
            }
        }
        first.max(from)
    }

    /// Changes since a revision, each with the previous state of its key unless that is compacted.
    pub(crate) fn changes(
        &self,
        from: i64,
    ) -> impl DoubleEndedIterator<Item = (Kv<'_>, Option<Kv<'_>>)> + ExactSizeIterator + '_ {
        self.versions.since(from).map(|number| {
            let version = self.versions.get(number);
            let before = self.versions.at(version.older, version.revision - 1).map(|older| self.versions.get(older));
            // The previous state is what a read at the previous revision would return: nothing once that is compacted,
            // and nothing for a key that this revision creates, even if it deleted it first.
            let kv = self.kv(version);
            let is_read = version.revision > self.compacted && kv.created != version.revision;
            let before = before.filter(|before| is_read && !before.is_delete());
            (kv, before.map(|before| self.kv(before)))
        })
    }
}
