//! Limits the number of connections, and decides which one is closed when a new one needs its place.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::metrics::Connections;

pub(super) struct ConnectionLimiter {
    max: usize,
    max_handshakes: usize,
    open: Mutex<OpenConnections>,
    metrics: Connections,
}

#[derive(Default)]
struct OpenConnections {
    next: u64,
    /// Sorted by connection number, so the oldest comes first.
    all: BTreeMap<u64, Arc<Connection>>,
    handshaking: BTreeMap<u64, Arc<Connection>>,
}

#[derive(Default)]
struct Connection {
    evicted: CancellationToken,
    handshake_done: AtomicBool,
    has_requested: AtomicBool,
}

/// A connection's place. Dropping it frees the place.
pub(in crate::edge) struct ConnectionPermit {
    number: u64,
    connection: Arc<Connection>,
    connection_limiter: Arc<ConnectionLimiter>,
}

/// Marks a connection as used once it sent a request.
#[derive(Clone)]
pub(in crate::edge) struct ActivityMarker(Arc<Connection>);

// === impl ConnectionLimiter ===

impl ConnectionLimiter {
    pub(super) fn new(max: usize, max_handshakes: usize, metrics: Connections) -> Self {
        Self { max, max_handshakes, open: Mutex::default(), metrics }
    }

    pub(super) fn admit(this: &Arc<Self>) -> Option<ConnectionPermit> {
        let mut open = this.open.lock();
        if open.handshaking.len() >= this.max_handshakes {
            this.evict(open.handshaking.pop_first());
        }
        if open.all.len() >= this.max {
            // Connections that were evicted earlier are closing already.
            let idle = |connection: &Arc<Connection>| {
                !connection.has_requested.load(Ordering::Relaxed) && !connection.evicted.is_cancelled()
            };
            let oldest = open.all.iter().find(|(_, connection)| idle(connection)).map(|(number, _)| *number);
            let Some(oldest) = oldest else {
                this.metrics.closed("full");
                return None;
            };
            let connection = open.all.remove(&oldest);
            open.handshaking.remove(&oldest);
            this.evict(connection.map(|connection| (oldest, connection)));
        }
        let (number, connection) = (open.next, Arc::new(Connection::default()));
        open.next += 1;
        open.all.insert(number, connection.clone());
        open.handshaking.insert(number, connection.clone());
        drop(open);
        this.metrics.opened();
        Some(ConnectionPermit { number, connection, connection_limiter: this.clone() })
    }

    fn evict(&self, oldest: Option<(u64, Arc<Connection>)>) {
        if let Some((_, connection)) = oldest {
            self.metrics.closed("room-for-others");
            connection.evicted.cancel();
        }
    }
}

// === impl ConnectionPermit ===

impl ConnectionPermit {
    /// Completes when the connection must close to make room for others.
    pub(in crate::edge) async fn evicted(&self) {
        self.connection.evicted.cancelled().await;
    }

    pub(super) fn handshake_done(&self) {
        self.connection.handshake_done.store(true, Ordering::Relaxed);
        self.connection_limiter.open.lock().handshaking.remove(&self.number);
        self.connection_limiter.metrics.handshake_done();
    }

    pub(in crate::edge) fn activity_marker(&self) -> ActivityMarker {
        ActivityMarker(self.connection.clone())
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let mut open = self.connection_limiter.open.lock();
        open.all.remove(&self.number);
        open.handshaking.remove(&self.number);
        drop(open);
        self.connection_limiter.metrics.disconnected(self.connection.handshake_done.load(Ordering::Relaxed));
    }
}

// === impl ActivityMarker ===

impl ActivityMarker {
    pub(in crate::edge) fn mark(&self) {
        if !self.0.has_requested.load(Ordering::Relaxed) {
            self.0.has_requested.store(true, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connection_limiter(max: usize, handshaking: usize) -> Arc<ConnectionLimiter> {
        Arc::new(ConnectionLimiter::new(max, handshaking, Connections::new(&prometheus::Registry::new())))
    }

    #[test]
    fn the_oldest_that_greets_makes_room() {
        let connection_limiter = connection_limiter(10, 2);
        let (first, second) = (
            ConnectionLimiter::admit(&connection_limiter).unwrap(),
            ConnectionLimiter::admit(&connection_limiter).unwrap(),
        );
        first.handshake_done();
        let third = ConnectionLimiter::admit(&connection_limiter).unwrap();
        assert!(!second.connection.evicted.is_cancelled());
        let fourth = ConnectionLimiter::admit(&connection_limiter).unwrap();
        assert!(second.connection.evicted.is_cancelled());
        assert!([&first, &third, &fourth].iter().all(|permit| !permit.connection.evicted.is_cancelled()));
    }

    #[test]
    fn who_asked_something_keeps_its_place() {
        let connection_limiter = connection_limiter(2, 2);
        let (first, second) = (
            ConnectionLimiter::admit(&connection_limiter).unwrap(),
            ConnectionLimiter::admit(&connection_limiter).unwrap(),
        );
        [&first, &second].iter().for_each(|permit| permit.handshake_done());
        first.activity_marker().mark();
        let third = ConnectionLimiter::admit(&connection_limiter).unwrap();
        assert!(second.connection.evicted.is_cancelled() && !first.connection.evicted.is_cancelled());
        third.activity_marker().mark();
        assert!(ConnectionLimiter::admit(&connection_limiter).is_none());
        drop(third);
        assert!(ConnectionLimiter::admit(&connection_limiter).is_some());
    }
}
