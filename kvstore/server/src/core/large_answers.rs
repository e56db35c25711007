//! Bounds the memory of large answers. One is built at a time, and none while too much waits for clients to take it.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use bytes::Bytes;

/// No further large answer is begun while so many bytes are unsent.
const MAX_UNSENT_BYTES: usize = 128 << 20;

#[derive(Default)]
pub(super) struct LargeAnswers {
    unsent: Arc<AtomicUsize>,
}

struct Counted(Bytes, Arc<AtomicUsize>);

impl LargeAnswers {
    pub(super) fn has_room(&self) -> bool {
        self.unsent.load(Ordering::Relaxed) < MAX_UNSENT_BYTES
    }

    /// The answer counts until its last part is dropped.
    pub(super) fn count(&self, answer: Bytes) -> Bytes {
        self.unsent.fetch_add(answer.len(), Ordering::Relaxed);
        Bytes::from_owner(Counted(answer, self.unsent.clone()))
    }
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.1.fetch_sub(self.0.len(), Ordering::Relaxed);
    }
}
