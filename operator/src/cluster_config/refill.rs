//! Tells when a wiped store has got back the addresses, identities and services that other clusters read.
//!
//! That all nodes are back is not enough: an agent writes its node with one request, and needs several for an identity.

use std::time::{Duration, Instant};

use kvstore::{Backend, Error, Range};
use model::ClusterName;
use wire::Source;

use crate::database::Tables;

/// Keys that are still missing after so long without progress have no writer, like an identity that no pod uses.
const STALLED: Duration = Duration::from_secs(10);

/// How far the store has been filled again.
#[derive(Default)]
pub(super) struct Progress {
    /// The fewest keys that were missing, and since when.
    fewest: Option<(usize, Instant)>,
}

// === impl Progress ===

impl Progress {
    /// Notes how many keys are missing. Returns whether no more are to be expected.
    pub(super) fn handle_missing(&mut self, now: Instant, missing: usize) -> bool {
        self.fewest.take_if(|(fewest, _)| missing < *fewest);
        let (_, since) = self.fewest.get_or_insert((missing, now));
        missing == 0 || now >= *since + STALLED
    }
}

/// How many keys fewer the store has than the tables, which keep their rows through a wipe. It counts, because lists
/// would load a store that all agents are writing to.
pub(super) async fn missing(store: &dyn Backend, cluster: &ClusterName, tables: &Tables) -> Result<usize, Error> {
    let exported = |prefix: String| {
        (tables.exports.read.snapshot().iter().filter(|row| row.key.starts_with(&prefix)).count(), prefix)
    };
    let mut missing = 0;
    for (known, prefix) in [
        (tables.ips.read.snapshot().len(), wire::ip::prefix(Source::State)),
        (tables.identities.read.snapshot().len(), wire::identity::id_prefix(Source::State)),
        exported(wire::service::prefix(Source::State, cluster)),
        exported(wire::service_export::prefix(Source::State, cluster)),
    ] {
        if known > 0 {
            let page = store.range(Range::prefix(prefix).limit(1)).await?;
            missing += known.saturating_sub(page.count.max(page.kvs.len()));
        }
    }
    Ok(missing)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_lasts_as_long_as_keys_come_back() {
        let (mut progress, start) = (Progress::default(), Instant::now());
        for (secs, missing, is_over) in [(0, 9, false), (9, 5, false), (18, 6, false), (18, 5, false), (19, 5, true)] {
            assert_eq!(progress.handle_missing(start + Duration::from_secs(secs), missing), is_over, "at {secs} s");
        }
        assert!(Progress::default().handle_missing(start, 0));
    }
}
