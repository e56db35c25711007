//! Finds the peers that have fallen silent at an address to which they have roamed.
//!
//! A device answers to where a peer's last packet came from, as it must behind NAT. If both ends have so moved to an uplink that then
//! fails, no packet moves them back.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use super::device::PeerState;
use super::key::PublicKey;

/// A peer that gets packets sends one within WireGuard's KEEPALIVE_TIMEOUT of ten seconds.
const PATIENCE: Duration = Duration::from_secs(12);

/// The peers that are not at the address of their record.
#[derive(Default)]
pub(super) struct Strays(BTreeMap<PublicKey, Stray>);

struct Stray {
    received: u64,
    sent: u64,
    unanswered_since: Option<Instant>,
}

impl Strays {
    /// The kernel does not count packets for which it has no route, so a peer without one is taken to be asked.
    pub(super) fn read<'a>(
        &mut self,
        roamed: impl Iterator<Item = (&'a PublicKey, &'a PeerState)>,
        has_route: impl Fn(SocketAddr) -> bool,
        now: Instant,
    ) {
        let stray = |(key, peer): (&PublicKey, &PeerState)| {
            let silent = self.0.get(key).filter(|known| known.received == peer.received);
            let is_asked =
                |known: &Stray| peer.sent > known.sent || peer.config.endpoint.is_some_and(|to| !has_route(to));
            let unanswered_since =
                silent.and_then(|known| known.unanswered_since.or_else(|| is_asked(known).then_some(now)));
            (*key, Stray { received: peer.received, sent: peer.sent, unanswered_since })
        };
        self.0 = roamed.map(stray).collect();
    }

    pub(super) fn has_any(&self) -> bool {
        !self.0.is_empty()
    }

    pub(super) fn is_lost(&self, key: &PublicKey, now: Instant) -> bool {
        self.0.get(key).and_then(|stray| stray.unanswered_since).is_some_and(|since| now - since >= PATIENCE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_stray_is_not_lost_and_one_that_does_not_answer_is() {
        let (mut strays, key, start) = (Strays::default(), PublicKey([1; 32]), Instant::now());
        let mut at = |seconds, received, sent| {
            let now = start + Duration::from_secs(seconds);
            strays.read([(&key, &PeerState { received, sent, ..PeerState::default() })].into_iter(), |_| true, now);
            strays.is_lost(&key, now)
        };
        assert!(!at(0, 10, 10) && !at(100, 10, 10));
        assert!(!at(102, 10, 20) && !at(112, 11, 30) && !at(114, 11, 40));
        assert!(at(126, 11, 40));
    }

    #[test]
    fn a_stray_without_a_route_is_lost() {
        let (mut strays, key, start) = (Strays::default(), PublicKey([1; 32]), Instant::now());
        let mut peer = PeerState::default();
        peer.config.endpoint = Some(([198, 51, 100, 1], 51871).into());
        for seconds in [0, 1] {
            strays.read([(&key, &peer)].into_iter(), |_| false, start + Duration::from_secs(seconds));
        }
        assert_eq!([12, 13].map(|seconds| strays.is_lost(&key, start + Duration::from_secs(seconds))), [false, true]);
    }
}
