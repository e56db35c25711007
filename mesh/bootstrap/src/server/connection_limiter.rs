//! Limits the number of connections, and delays the response to wrong tokens.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use runtime::Backoff;

/// Maximum number of connections. A host needs one for less than a second.
const MAX_CONNECTIONS: usize = 64;

/// Maximum per address, so that one address cannot block others. Several hosts may share an address behind a gateway.
const MAX_PER_ADDRESS: usize = 8;

/// Addresses whose failures are remembered, at most; then the oldest is dropped.
const MAX_REMEMBERED: usize = 1024;

/// Failures are forgotten after this time.
const FORGET_AFTER: Duration = Duration::from_secs(600);

/// Delay of the response to the first wrong token. It doubles with each further one.
const FIRST_DELAY: Duration = Duration::from_secs(1);

/// Maximum delay.
pub(super) const MAX_DELAY: Duration = Duration::from_secs(16);

/// Tracks the open connections and the recent failures per address.
#[derive(Default)]
pub(super) struct ConnectionLimiter(Arc<Mutex<Clients>>);

#[derive(Default)]
struct Clients {
    connected: HashMap<IpAddr, usize>,
    wrong: HashMap<IpAddr, (u32, Instant)>,
}

/// Permission for one connection. Dropping it frees the place.
pub(super) struct ConnectionPermit {
    address: IpAddr,
    clients: Arc<Mutex<Clients>>,
}

// === impl ConnectionLimiter ===

impl ConnectionLimiter {
    /// Admits a connection from this address; `None` at a limit.
    pub(super) fn admit(&self, address: IpAddr, now: Instant) -> Option<ConnectionPermit> {
        let mut clients = self.0.lock();
        clients.wrong.retain(|_, (_, last)| now.saturating_duration_since(*last) < FORGET_AFTER);
        let all: usize = clients.connected.values().sum();
        if all >= MAX_CONNECTIONS || clients.connected.get(&address).is_some_and(|each| *each >= MAX_PER_ADDRESS) {
            return None;
        }
        *clients.connected.entry(address).or_default() += 1;
        Some(ConnectionPermit { address, clients: Arc::clone(&self.0) })
    }

    /// Records a wrong token. Returns the delay before the response.
    pub(super) fn record_failure(&self, address: IpAddr, now: Instant) -> Duration {
        let mut clients = self.0.lock();
        if clients.wrong.len() >= MAX_REMEMBERED && !clients.wrong.contains_key(&address) {
            let oldest = clients.wrong.iter().min_by_key(|(_, (_, last))| *last).map(|(address, _)| *address);
            oldest.map(|oldest| clients.wrong.remove(&oldest));
        }
        let (count, last) = clients.wrong.entry(address).or_insert((0, now));
        let wait = Backoff::new(FIRST_DELAY, MAX_DELAY).after(*count + 1);
        (*count, *last) = (count.saturating_add(1), now);
        wait
    }

    /// Forgets the failures of an address that sent the right token.
    pub(super) fn clear_failures(&self, address: IpAddr) {
        self.0.lock().wrong.remove(&address);
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let mut clients = self.clients.lock();
        if let Some(count) = clients.connected.get_mut(&self.address) {
            *count -= 1;
            if *count == 0 {
                clients.connected.remove(&self.address);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(last: usize) -> IpAddr {
        IpAddr::from([192, 0, (last >> 8) as u8, last as u8])
    }

    #[test]
    fn no_address_takes_all_places() {
        let (limiter, now) = (ConnectionLimiter::default(), Instant::now());
        let greedy: Vec<ConnectionPermit> = (0..100).filter_map(|_| limiter.admit(ip(1), now)).collect();
        assert_eq!(greedy.len(), MAX_PER_ADDRESS);
        let others: Vec<ConnectionPermit> = (2..100).filter_map(|at| limiter.admit(ip(at), now)).collect();
        assert_eq!(greedy.len() + others.len(), MAX_CONNECTIONS);
        drop(greedy);
        assert!(limiter.admit(ip(1), now).is_some());
        drop(others);
        assert!(limiter.0.lock().connected.is_empty());
    }

    #[test]
    fn each_wrong_token_takes_longer_until_a_right_one() {
        let (limiter, now) = (ConnectionLimiter::default(), Instant::now());
        let waits: Vec<u64> = (0..6).map(|_| limiter.record_failure(ip(1), now).as_secs()).collect();
        assert_eq!(waits, [1, 2, 4, 8, 16, 16]);
        assert_eq!(limiter.record_failure(ip(2), now), FIRST_DELAY, "others do not wait for it");
        limiter.clear_failures(ip(1));
        assert_eq!(limiter.record_failure(ip(1), now), FIRST_DELAY);
        for at in 0..2 * MAX_REMEMBERED {
            limiter.record_failure(ip(at), now);
        }
        assert_eq!(limiter.0.lock().wrong.len(), MAX_REMEMBERED);
        limiter.admit(ip(1), now + FORGET_AFTER);
        assert!(limiter.0.lock().wrong.is_empty());
    }
}
