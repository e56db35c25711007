//! Memory budget for incomplete requests, shared by all clients.
//!
//! Each request reserves the size that it announces. If the budget is exhausted, the request that made no progress for
//! the longest time is cancelled: active clients finish or progress within milliseconds, so stalled clients cannot
//! block others.

use std::{
    collections::BTreeMap,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{
    sync::{Notify, Semaphore, oneshot},
    time::{Instant, timeout},
};

use crate::{core::Failure, metrics::Connections};

/// The budget, and how many requests of the maximum size must fit into it at least.
const TOTAL_BYTES: usize = 32 << 20;
const LARGEST: usize = 4;
/// A request without progress for this long may be cancelled to free memory.
const STALL_TIMEOUT: Duration = Duration::from_millis(500);
/// Requests that may wait for memory, and for how long.
const MAX_WAITING: usize = 1_000;
const MAX_WAIT: Duration = Duration::from_secs(10);

pub(crate) struct RequestMemory {
    bound: usize,
    rows: Mutex<Rows>,
    waiting: Semaphore,
    freed: Notify,
    metrics: Connections,
}

#[derive(Default)]
struct Rows {
    next: u64,
    bytes: usize,
    /// Sorted by last progress, oldest first.
    all: BTreeMap<u64, Row>,
}

struct Row {
    bytes: usize,
    since: Instant,
    /// Dropping this tells the holder that its reservation was revoked.
    _stays: oneshot::Sender<()>,
}

/// Memory reserved for a request. Dropping it frees the memory.
pub(super) struct Reservation {
    number: u64,
    stays: oneshot::Receiver<()>,
    of: Arc<RequestMemory>,
}

// === impl RequestMemory ===

impl RequestMemory {
    pub(crate) fn new(max_request_bytes: usize, metrics: Connections) -> Arc<Self> {
        Arc::new(Self {
            bound: TOTAL_BYTES.max(LARGEST * max_request_bytes),
            rows: Mutex::default(),
            waiting: Semaphore::new(MAX_WAITING),
            freed: Notify::new(),
            metrics,
        })
    }

    /// Reserves memory, and waits for it if necessary.
    ///
    /// # Errors
    /// When too many requests wait already, or no memory was freed in time.
    pub(super) async fn reserve(self: &Arc<Self>, bytes: usize) -> Result<Reservation, Failure> {
        let bytes = bytes.min(self.bound);
        if let Ok(reservation) = self.try_reserve(bytes) {
            return Ok(reservation);
        }
        let refused = || {
            self.metrics.request_memory_refused();
            Failure::TooManyRequests
        };
        let _waits = self.waiting.try_acquire().map_err(|_| refused())?;
        let waited = timeout(MAX_WAIT, async {
            loop {
                let mut freed = pin!(self.freed.notified());
                freed.as_mut().enable();
                match self.try_reserve(bytes) {
                    Ok(reservation) => {
                        // There may be enough for another waiting request.
                        self.freed.notify_one();
                        return reservation;
                    }
                    Err(wait) => {
                        // Retry after either a free or the timeout.
                        let _ = timeout(wait, freed).await;
                    }
                }
            }
        });
        waited.await.map_err(|_| refused())
    }

    /// Reserves memory. On failure returns how long until the slowest request may be cancelled.
    fn try_reserve(self: &Arc<Self>, bytes: usize) -> Result<Reservation, Duration> {
        let now = Instant::now();
        let mut rows = self.rows.lock();
        while rows.bytes + bytes > self.bound
            && let Some(slowest) = rows.all.first_entry()
        {
            let stalled = now.saturating_duration_since(slowest.get().since);
            if stalled < STALL_TIMEOUT {
                return Err(STALL_TIMEOUT - stalled);
            }
            let row = slowest.remove();
            rows.bytes -= row.bytes;
            self.metrics.request_memory(rows.bytes);
            self.metrics.request_memory_refused();
        }
        let (sender, stays) = oneshot::channel();
        let number = rows.add(Row { bytes, since: now, _stays: sender });
        rows.bytes += bytes;
        self.metrics.request_memory(rows.bytes);
        Ok(Reservation { number, stays, of: self.clone() })
    }
}

impl Rows {
    fn add(&mut self, row: Row) -> u64 {
        self.next += 1;
        self.all.insert(self.next, row);
        self.next
    }
}

// === impl Reservation ===

impl Reservation {
    /// Records progress of the request.
    pub(super) fn progressed(&mut self) {
        let mut rows = self.of.rows.lock();
        if let Some(row) = rows.all.remove(&self.number) {
            self.number = rows.add(Row { since: Instant::now(), ..row });
        }
    }

    /// Ready when the reservation was revoked.
    pub(super) fn poll_revoked(&mut self, context: &mut Context<'_>) -> Poll<()> {
        Pin::new(&mut self.stays).poll(context).map(drop)
    }

    pub(super) async fn revoked(&mut self) {
        std::future::poll_fn(|context| self.poll_revoked(context)).await;
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut rows = self.of.rows.lock();
        if let Some(row) = rows.all.remove(&self.number) {
            rows.bytes -= row.bytes;
            self.of.metrics.request_memory(rows.bytes);
            drop(rows);
            self.of.freed.notify_one();
        }
    }
}

#[cfg(test)]
mod tests;
