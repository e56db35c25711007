//! Limits the connections of a port: when all seats are taken, a new connection replaces the one that has been idle
//! longest.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

/// Maximum number of simultaneous connections per port. A probe and a metrics scraper need one each.
pub(super) const SEATS: usize = 100;

#[derive(Default)]
pub(super) struct Seats {
    taken: Mutex<Vec<Arc<Seat>>>,
    /// Counts the reads and writes on all connections.
    steps: AtomicU64,
}

#[derive(Default)]
pub(super) struct Seat {
    /// Cancelled when another connection needs the seat.
    pub(super) leave: CancellationToken,
    /// The value of `steps` at this connection's last read or write.
    last: AtomicU64,
}

// === impl Seats ===

impl Seats {
    /// Takes a seat. If all are taken, closes the connection that has been idle longest.
    pub(super) fn take(&self) -> Arc<Seat> {
        let seat = Arc::new(Seat::default());
        self.note(&seat);
        let mut taken = self.taken.lock();
        if taken.len() >= SEATS {
            let quietest = (0..taken.len()).min_by_key(|at| taken[*at].last.load(Ordering::Relaxed));
            if let Some(at) = quietest {
                taken.swap_remove(at).leave.cancel();
            }
        }
        taken.push(Arc::clone(&seat));
        seat
    }

    /// Records a read or write on a connection.
    pub(super) fn note(&self, seat: &Seat) {
        seat.last.store(self.steps.fetch_add(1, Ordering::Relaxed), Ordering::Relaxed);
    }

    pub(super) fn give_back(&self, seat: &Arc<Seat>) {
        self.taken.lock().retain(|taken| !Arc::ptr_eq(taken, seat));
    }
}
