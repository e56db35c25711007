//! Deletes stuck locks of identity allocators: their holder renews its lease, but never releases the lock.
//!
//! A lock is stuck if two rounds found it as the oldest of its path, unchanged. Locks that wait behind it are left
//! alone. Causeway's allocators take no locks; other writers hold theirs for milliseconds.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kvstore::{Backend, Compare, KeyValue, LOCK_LEASE_TTL, LeaseId, Op, Txn, list};

/// The oldest lock of each path in the last round.
#[derive(Debug, Default)]
pub(crate) struct Sweeper {
    oldest: BTreeMap<Bytes, Lock>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Lock {
    key: Bytes,
    mod_revision: i64,
    lease: Option<LeaseId>,
}

// === impl Sweeper ===

impl Sweeper {
    /// Takes all current locks. Returns those that are stuck.
    pub(crate) fn handle_round(&mut self, locks: &[KeyValue]) -> Vec<Lock> {
        let mut oldest: BTreeMap<Bytes, Lock> = BTreeMap::new();
        for kv in locks {
            let Some(end) = kv.key.iter().rposition(|byte| *byte == b'/') else { continue };
            let lock = Lock { key: kv.key.clone(), mod_revision: kv.mod_revision, lease: kv.lease };
            let first = oldest.entry(kv.key.slice(..end)).or_insert_with(|| lock.clone());
            if lock.mod_revision < first.mod_revision {
                *first = lock;
            }
        }
        let stuck = oldest.iter().filter(|(path, lock)| self.oldest.get(*path) == Some(lock));
        let stuck = stuck.map(|(_, lock)| lock.clone()).collect();
        self.oldest = oldest;
        stuck
    }
}

/// Checks the locks once per lifetime of a lock's lease. Runs until dropped.
pub(crate) async fn run(store: Arc<dyn Backend>) {
    sweep(store, LOCK_LEASE_TTL).await;
}

async fn sweep(store: Arc<dyn Backend>, every: Duration) {
    let mut sweeper = Sweeper::default();
    loop {
        match list(&*store, wire::identity::locks_prefix(), 0).await {
            Ok(listed) => {
                for lock in sweeper.handle_round(&listed.kvs) {
                    let key = String::from_utf8_lossy(&lock.key).into_owned();
                    let lease = lock.lease.map(|lease| lease.to_string()).unwrap_or_default();
                    let same = Compare::ModRevision(lock.key.clone(), lock.mod_revision);
                    match store.txn(Txn::when([same]).then([Op::delete(lock.key)])).await {
                        Ok(_) => tracing::warn!(
                            key,
                            lease,
                            "removed a lock that was never released: check the client that holds this lease"
                        ),
                        Err(error) => tracing::warn!(
                            key,
                            lease,
                            error = error.full(),
                            "cannot remove a lock that was never released"
                        ),
                    }
                }
            }
            Err(error) => tracing::warn!(error = error.full(), "cannot list locks, so none is removed"),
        }
        runtime::sleep(every).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lock(key: &str, mod_revision: i64) -> KeyValue {
        KeyValue {
            key: Bytes::copy_from_slice(key.as_bytes()),
            value: Bytes::new(),
            create_revision: mod_revision,
            mod_revision,
            version: 1,
            lease: Some(LeaseId(7)),
        }
    }

    fn keys(stuck: &[Lock]) -> Vec<&[u8]> {
        stuck.iter().map(|lock| &lock.key[..]).collect()
    }

    #[test]
    fn only_the_oldest_of_a_path_that_stood_through_a_round_is_stuck() {
        let mut sweeper = Sweeper::default();
        let all = [lock("l/k8s:a=/b;/1f", 5), lock("l/k8s:a=/b;/2a", 6), lock("l/id/70000/3", 7)];
        assert!(sweeper.handle_round(&all).is_empty());
        let again = [all[0].clone(), all[1].clone(), lock("l/id/70000/3", 9)];
        assert_eq!(keys(&sweeper.handle_round(&again)), [b"l/k8s:a=/b;/1f"], "the number's lock was taken anew");
        // The lock behind it has only just become the oldest.
        assert_eq!(keys(&sweeper.handle_round(&again[1..])), [b"l/id/70000/3"]);
        assert_eq!(keys(&sweeper.handle_round(&again[1..2])), [b"l/k8s:a=/b;/2a"]);
    }
}
