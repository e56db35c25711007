//! Finds the peers whose session has ended and cannot be renewed, as when a port is closed after the first handshake.

use std::collections::BTreeMap;

use super::device::PeerState;
use super::key::PublicKey;

/// WireGuard's REJECT_AFTER_TIME. What a device sends later can only be attempts at a handshake.
const SESSION_SECONDS: i64 = 180;

#[derive(Default)]
pub(super) struct Lapses(BTreeMap<PublicKey, Ended>);

struct Ended {
    handshake: i64,
    /// The bytes sent when the session was first seen to be over.
    sent: u64,
    has_tried: bool,
}

impl Lapses {
    /// `now` is in seconds since 1970.
    pub(super) fn read(&mut self, peers: &BTreeMap<PublicKey, PeerState>, now: i64) {
        let over = peers.iter().filter(|(_, peer)| peer.handshake > 0 && now - peer.handshake > SESSION_SECONDS);
        let ended = |(key, peer): (&PublicKey, &PeerState)| {
            let known = self.0.get(key).filter(|known| known.handshake == peer.handshake);
            let sent = known.map_or(peer.sent, |known| known.sent);
            (*key, Ended { handshake: peer.handshake, sent, has_tried: peer.sent > sent })
        };
        self.0 = over.map(ended).collect();
    }

    pub(super) fn has(&self, key: &PublicKey) -> bool {
        self.0.get(key).is_some_and(|ended| ended.has_tried)
    }

    pub(super) fn has_any(&self) -> bool {
        self.0.values().any(|ended| ended.has_tried)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_peer_has_not_lapsed_and_one_that_is_called_in_vain_has() {
        let (mut lapses, key) = (Lapses::default(), PublicKey([1; 32]));
        let mut at = |now, handshake, sent| {
            lapses.read(&[(key, PeerState { handshake, sent, ..PeerState::default() })].into(), now);
            lapses.has(&key)
        };
        assert!(!at(1100, 1000, 10) && !at(1200, 1000, 20), "it was sent during the session");
        assert!(!at(9000, 1000, 20));
        assert!(at(9060, 1000, 168));
        assert!(!at(9062, 9061, 400));
    }
}
