//! Limits the number of connections, and decides which one is closed when a new one needs its place.
//!
//! No address has a fixed limit, because a whole cluster may be behind one. But an address that has more than half of the
//! places is the one that makes room, so it cannot keep others out.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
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
    all: Places,
    handshaking: Places,
}

#[derive(Default)]
struct Places {
    /// Sorted by connection number, so the oldest comes first.
    by_number: BTreeMap<u64, Arc<Connection>>,
    by_address: BTreeMap<IpAddr, BTreeSet<u64>>,
}

#[derive(Default)]
struct Connection {
    /// `None` at a Unix socket.
    address: Option<IpAddr>,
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

    pub(super) fn admit(this: &Arc<Self>, address: Option<IpAddr>) -> Option<ConnectionPermit> {
        let mut open = this.open.lock();
        if open.handshaking.by_number.len() >= this.max_handshakes {
            let oldest = open.handshaking.by_number.keys().next().copied();
            let chosen = open.handshaking.of_majority().and_then(|(_, numbers)| numbers.first().copied()).or(oldest);
            this.evict(chosen.and_then(|number| open.handshaking.remove(number)));
        }
        if open.all.by_number.len() >= this.max {
            let Some(chosen) = open.all.to_close_for(address) else {
                this.metrics.closed("full");
                return None;
            };
            open.handshaking.remove(chosen);
            this.evict(open.all.remove(chosen));
        }
        let (number, connection) = (open.next, Arc::new(Connection { address, ..Connection::default() }));
        open.next += 1;
        open.all.insert(number, &connection);
        open.handshaking.insert(number, &connection);
        drop(open);
        this.metrics.opened();
        Some(ConnectionPermit { number, connection, connection_limiter: this.clone() })
    }

    fn evict(&self, chosen: Option<Arc<Connection>>) {
        if let Some(connection) = chosen {
            self.metrics.closed("room-for-others");
            connection.evicted.cancel();
        }
    }
}

// === impl Places ===

impl Places {
    fn insert(&mut self, number: u64, connection: &Arc<Connection>) {
        self.by_number.insert(number, Arc::clone(connection));
        if let Some(address) = connection.address {
            self.by_address.entry(address).or_default().insert(number);
        }
    }

    fn remove(&mut self, number: u64) -> Option<Arc<Connection>> {
        let connection = self.by_number.remove(&number)?;
        if let Some(address) = connection.address
            && self.by_address.get_mut(&address).is_some_and(|numbers| numbers.remove(&number) && numbers.is_empty())
        {
            self.by_address.remove(&address);
        }
        Some(connection)
    }

    /// The address that has more than half of the places, with their numbers.
    fn of_majority(&self) -> Option<(&IpAddr, &BTreeSet<u64>)> {
        self.by_address.iter().find(|(_, numbers)| numbers.len() > self.by_number.len() / 2)
    }

    /// The connection that makes room for one from this address.
    fn to_close_for(&self, newcomer: Option<IpAddr>) -> Option<u64> {
        let is_idle = |number: &u64| {
            let connection = &self.by_number[number];
            // Connections that were evicted earlier are closing already.
            !connection.has_requested.load(Ordering::Relaxed) && !connection.evicted.is_cancelled()
        };
        let Some((address, numbers)) = self.of_majority() else { return self.by_number.keys().copied().find(is_idle) };
        let idle = numbers.iter().copied().find(is_idle);
        // Its newest one: the older ones are more likely in real use.
        idle.or_else(|| numbers.last().copied().filter(|_| newcomer != Some(*address)))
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
        self.connection_limiter.open.lock().handshaking.remove(self.number);
        self.connection_limiter.metrics.handshake_done();
    }

    pub(in crate::edge) fn activity_marker(&self) -> ActivityMarker {
        ActivityMarker(self.connection.clone())
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let mut open = self.connection_limiter.open.lock();
        open.all.remove(self.number);
        open.handshaking.remove(self.number);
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
            ConnectionLimiter::admit(&connection_limiter, None).unwrap(),
            ConnectionLimiter::admit(&connection_limiter, None).unwrap(),
        );
        first.handshake_done();
        let third = ConnectionLimiter::admit(&connection_limiter, None).unwrap();
        assert!(!second.connection.evicted.is_cancelled());
        let fourth = ConnectionLimiter::admit(&connection_limiter, None).unwrap();
        assert!(second.connection.evicted.is_cancelled());
        assert!([&first, &third, &fourth].iter().all(|permit| !permit.connection.evicted.is_cancelled()));
    }

    #[test]
    fn an_address_with_most_places_makes_room_for_others() {
        let (greedy, other) = ("192.0.2.1".parse().ok(), "192.0.2.2".parse().ok());
        let limiter = connection_limiter(100, 4);
        let slow = ConnectionLimiter::admit(&limiter, other).unwrap();
        let flood: Vec<_> = (0..50).map(|_| ConnectionLimiter::admit(&limiter, greedy).unwrap()).collect();
        assert!(!slow.connection.evicted.is_cancelled() && flood[0].connection.evicted.is_cancelled());

        let limiter = connection_limiter(4, 4);
        let used: Vec<_> = (0..4).map(|_| ConnectionLimiter::admit(&limiter, greedy).unwrap()).collect();
        for permit in &used {
            permit.handshake_done();
            permit.activity_marker().mark();
        }
        assert!(ConnectionLimiter::admit(&limiter, greedy).is_none());
        assert!(ConnectionLimiter::admit(&limiter, other).is_some() && used[3].connection.evicted.is_cancelled());
    }

    #[test]
    fn who_asked_something_keeps_its_place() {
        let connection_limiter = connection_limiter(2, 2);
        let (first, second) = (
            ConnectionLimiter::admit(&connection_limiter, None).unwrap(),
            ConnectionLimiter::admit(&connection_limiter, None).unwrap(),
        );
        [&first, &second].iter().for_each(|permit| permit.handshake_done());
        first.activity_marker().mark();
        let third = ConnectionLimiter::admit(&connection_limiter, None).unwrap();
        assert!(second.connection.evicted.is_cancelled() && !first.connection.evicted.is_cancelled());
        third.activity_marker().mark();
        assert!(ConnectionLimiter::admit(&connection_limiter, None).is_none());
        drop(third);
        assert!(ConnectionLimiter::admit(&connection_limiter, None).is_some());
    }
}
