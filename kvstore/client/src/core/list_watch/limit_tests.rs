//! Follows a store in memory within limits.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::*;
use crate::fake::Fake;
use crate::{Backend, Following};

struct Reader {
    store: Fake,
    following: Following,
    keys: BTreeSet<Bytes>,
    changes: usize,
}

impl Reader {
    fn new(keys: usize, bytes: usize, changes_per_sec: u32) -> Self {
        let store = Fake::new();
        let following = Following::new(Arc::new(store.clone()), "p/").within(Limits { keys, bytes, changes_per_sec });
        Self { store, following, keys: BTreeSet::new(), changes: 0 }
    }

    async fn put(&self, names: std::ops::Range<usize>, value: &str) {
        for name in names {
            self.store.put(format!("p/{name:05}").into(), value.to_owned().into(), None).await.unwrap();
        }
    }

    async fn delete(&self, names: std::ops::Range<usize>) {
        for name in names {
            self.store.delete(format!("p/{name:05}").into()).await.unwrap();
        }
    }

    /// Reads for this long. Returns how many keys are held then, and the violation.
    async fn read(&mut self, secs: u64) -> (usize, Option<Violation>) {
        let end = tokio::time::Instant::now() + Duration::from_secs(secs);
        while let Ok(events) = tokio::time::timeout_at(end, self.following.next()).await {
            self.changes += events.len();
            for event in events {
                match event {
                    Event::Created(kv) => drop(self.keys.insert(kv.key)),
                    Event::Deleted { key, .. } => drop(self.keys.remove(&key)),
                    _ => {}
                }
            }
        }
        (self.keys.len(), self.following.violation())
    }
}

#[tokio::test(start_paused = true)]
async fn too_many_keys_freeze_the_prefix_until_they_are_gone() {
    let mut reader = Reader::new(100, usize::MAX, 0);
    reader.put(0..100, "v").await;
    assert_eq!(reader.read(1).await, (100, None));
    reader.put(100..300, "v").await;
    assert_eq!(reader.read(60).await, (100, Some(Violation::Keys(100))));
    // The new keys find no room before a list has deleted the old ones.
    reader.delete(0..250).await;
    assert_eq!(reader.read(1000).await, (50, None));
    assert_eq!(reader.keys.first().unwrap(), "p/00250");
}

#[tokio::test(start_paused = true)]
async fn values_count_with_their_present_size() {
    let mut reader = Reader::new(100, 1 << 20, 0);
    let large = "v".repeat(100_000);
    for _ in 0..3 {
        reader.put(0..10, &large).await;
        assert_eq!(reader.read(1).await, (10, None));
    }
    reader.put(10..11, &large).await;
    assert_eq!(reader.read(1).await, (10, Some(Violation::Bytes(1 << 20))));
    reader.put(0..1, "small").await;
    assert_eq!(reader.read(60).await, (11, None));
}

#[tokio::test(start_paused = true)]
async fn changes_beyond_the_rate_are_merged_and_the_last_one_arrives() {
    let mut reader = Reader::new(10_000, usize::MAX, 100);
    for _ in 0..120 {
        reader.put(0..1000, "v").await;
        reader.read(1).await;
    }
    assert_eq!(reader.following.violation(), Some(Violation::Changes(100)));
    assert!(reader.changes < 15_000 + 120 * 100 + 2000, "{} of 120,000 changes were applied", reader.changes);
    reader.put(1000..1001, "v").await;
    assert_eq!(reader.read(120).await, (1001, None));
}

#[tokio::test(start_paused = true)]
async fn a_long_key_is_cut_off_and_can_be_deleted() {
    let mut reader = Reader::new(100, usize::MAX, 0);
    let key = Bytes::from(format!("p/{}", "k".repeat(1 << 20)));
    reader.store.put(key.clone(), "v".into(), None).await.unwrap();
    assert_eq!(reader.read(1).await, (1, None));
    assert!(reader.keys.first().unwrap().ends_with(b"k (cut off, 1048578 bytes)"));
    reader.store.delete(key).await.unwrap();
    assert_eq!(reader.read(1).await, (0, None));
}
