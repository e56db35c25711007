//! Decides what the programs drop.
//!
//! A node that has been reached in the clear goes through three steps, so that no packet is lost: it stays so until it can
//! decrypt; then packets to it are encrypted; and only when it has had time to do the same, clear ones are dropped. Every other
//! node is protected from its first packet on, and so is each with which no option allows packets in the clear.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use datapath::encryption::{EncryptedList, EncryptedRange, EncryptionPeer, Protected, RangeOrigin};
use model::{FloatingAddress, FloatingCover, Prefix};

use crate::peer::{Limits, Peer};

/// How long the other node has to follow.
const GRACE: Duration = Duration::from_secs(10);
/// How long the ranges of a node that has gone stay closed. Its pods may still have clients.
const RANGES_STAY: Duration = Duration::from_secs(3600);

pub(crate) type Rows = BTreeMap<IpAddr, EncryptionPeer>;

#[derive(Default)]
pub(crate) struct Guard {
    /// Since when more is encrypted for an address than is enforced.
    raised: BTreeMap<IpAddr, Instant>,
    /// When each range last had a node that is not reached in the clear.
    ranges: BTreeMap<EncryptedRange, Instant>,
}

/// Which addresses of nodes stay closed when no record has them.
pub(crate) struct Closed<'a> {
    pub(crate) is_strict: bool,
    pub(crate) cover: FloatingCover,
    pub(crate) own_floating: &'a [FloatingAddress],
}

/// What holds for an address now; `None` for a new one.
pub(crate) fn in_force(rows: &Rows, is_beginning: bool, address: IpAddr) -> Option<Limits> {
    let row = rows.get(&address).map(|row| Limits { sent: row.sent, received: row.received });
    row.or(is_beginning.then_some(Limits::CLEAR))
}

/// Whether a node has been reached in the clear until now.
pub(crate) fn was_clear(rows: &Rows, is_beginning: bool, peer: &Peer) -> bool {
    let first = peer.addresses().next();
    first.and_then(|ip| in_force(rows, is_beginning, ip)).is_some_and(|limits| limits.sent == Protected::NOTHING)
}

impl Guard {
    /// The rows that are to follow `present`. A node that is blocked has none.
    pub(crate) fn rows(&mut self, peers: &[Peer], present: &Rows, is_beginning: bool, now: Instant) -> Rows {
        let mut wanted: BTreeMap<IpAddr, &Peer> = BTreeMap::new();
        // The record of a node that was replaced may still have the same address. The stricter one counts.
        for (address, peer) in peers.iter().flat_map(|peer| peer.addresses().map(move |address| (address, peer))) {
            let held = wanted.entry(address).or_insert(peer);
            if (peer.obstacle.is_none(), peer.limits) > (held.obstacle.is_none(), held.limits) {
                *held = peer;
            }
        }
        wanted.retain(|_, peer| peer.obstacle.is_none() || peer.limits != Limits::STRANGER);
        let since = std::mem::take(&mut self.raised);
        let row = |(address, peer): (IpAddr, &Peer)| {
            let mut limits = peer.limits;
            let before = in_force(present, is_beginning, address).filter(|_| peer.obstacle.is_none());
            if let Some(before) = before.filter(|before| before.at_least(limits) != *before) {
                let began = since.get(&address).copied().filter(|_| !peer.is_waiting).unwrap_or(now);
                if now - began < GRACE {
                    self.raised.extend((!peer.is_waiting).then_some((address, began)));
                    limits = limits.at_most(before).at_least(peer.floor);
                }
            }
            (address, EncryptionPeer { sent: limits.sent, received: limits.received, number: 0 })
        };
        wanted.into_iter().map(row).collect()
    }

    /// Whether time alone will change a row.
    pub(crate) fn is_raising(&self) -> bool {
        !self.raised.is_empty()
    }

    /// Whether pods reach an address only at a node whose record has it.
    pub(crate) fn is_closed(&self, ip: IpAddr) -> bool {
        self.ranges.contains_key(&EncryptedRange { list: EncryptedList::Nodes, range: Prefix::host(ip) })
    }

    /// Takes over the ranges of nodes from an earlier agent.
    pub(crate) fn restore(&mut self, ranges: &BTreeMap<EncryptedRange, RangeOrigin>, now: Instant) {
        let of_nodes = ranges.iter().filter(|(_, origin)| **origin == RangeOrigin::Node);
        self.ranges.extend(of_nodes.map(|(row, _)| (*row, now)));
    }

    /// The ranges of nodes in which pods reach only known nodes. Only in strict mode their own addresses count, because a host outside
    /// the mesh may get such a one next. A floating address counts while no record has it, also one of this node.
    pub(crate) fn ranges(
        &mut self,
        peers: &[Peer],
        closed: &Closed<'_>,
        now: Instant,
    ) -> impl Iterator<Item = EncryptedRange> + '_ {
        let of_node = |ip| EncryptedRange { list: EncryptedList::Nodes, range: Prefix::host(ip) };
        let floating = peers.iter().flat_map(|peer| peer.floating.iter().copied());
        let floating = floating.chain(closed.own_floating.iter().map(|address| address.ip));
        self.ranges.extend(floating.filter(|ip| closed.cover.covers(*ip)).map(|ip| (of_node(ip), now)));
        for peer in peers {
            let of_pods = peer.node.pod_cidrs().filter(|range| range.bits() > 0);
            let of_pods = of_pods.map(|range| EncryptedRange { list: EncryptedList::Pods, range });
            for row in of_pods.chain(peer.all_addresses().map(of_node)) {
                if peer.is_clear() || (row.list == EncryptedList::Nodes && !closed.is_strict) {
                    self.ranges.remove(&row)
                } else {
                    self.ranges.insert(row, now)
                };
            }
        }
        let counts = |row: &EncryptedRange| match closed.cover {
            _ if row.list == EncryptedList::Pods => true,
            FloatingCover::None => closed.is_strict,
            FloatingCover::AllExcept(_) => closed.cover.covers(row.range.addr()),
        };
        self.ranges.retain(|row, seen| now - *seen < RANGES_STAY && counts(row));
        self.ranges.keys().copied()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::obstacle::Obstacle;
    use crate::peer::tests::{config, node};

    const NO_KEY: Option<Obstacle> = Some(Obstacle::DoesNotEncrypt);

    #[test]
    fn without_an_option_that_allows_it_there_is_no_clear_phase() {
        for (word, cluster, first) in [
            ("--enable-encryption-strict-mode-egress", "east", (2, 0)),
            ("--enable-encryption-strict-mode-ingress", "east", (0, 2)),
            ("--encryption-clear-clusters=west", "west", (0, 0)),
            ("--encryption-clear-clusters=west", "north", (2, 2)),
        ] {
            let config = config(&["--enable-wireguard", "--encryption-clear-clusters=east", word]);
            let peer = Peer::new(&config, &config.own, Arc::new(node(cluster, 2, Some("pods"))), None);
            assert_eq!(peer.may_wait(), first.0 == 0, "{word} {cluster}");
            let rows = Guard::default().rows(&[peer], &Rows::new(), true, runtime::now());
            assert_eq!(Vec::from_iter(rows.values().map(|row| (row.sent, row.received))), [first], "{word} {cluster}");
        }
    }

    #[test]
    fn only_a_node_that_was_reached_in_the_clear_gets_time() {
        let (config, start) = (config(&["--enable-wireguard", "--encryption-clear-clusters=east"]), runtime::now());
        let peer = |cluster, obstacle, is_waiting| Peer {
            is_waiting,
            ..Peer::new(&config, &config.own, Arc::new(node(cluster, 2, Some("pods"))), obstacle)
        };
        let (mut guard, mut rows) = (Guard::default(), Rows::new());
        let mut at = |secs, peers: &[Peer]| {
            rows = guard.rows(peers, &rows, false, start + Duration::from_secs(secs));
            rows.values().map(|row| (row.sent, row.received)).collect::<Vec<_>>()
        };
        assert_eq!(at(0, &[peer("east", None, false)]), [(2, 2)]);
        assert_eq!(at(1, &[peer("east", NO_KEY, false)]), [(0, 0)]);
        assert_eq!(at(2, &[peer("east", None, true)]), [(0, 0)]);
        assert_eq!(at(99, &[peer("east", None, true)]), [(0, 0)], "no handshake yet");
        assert_eq!(at(100, &[peer("east", None, false)]), [(0, 0)]);
        assert_eq!(at(109, &[peer("east", None, false)]), [(0, 0)]);
        assert_eq!(at(110, &[peer("east", None, false)]), [(2, 2)]);
        assert_eq!(at(111, &[peer("east", NO_KEY, false), peer("east", None, false)]), [(2, 2)]);
        assert_eq!(at(112, &[peer("west", NO_KEY, false)]), []);
    }

    #[test]
    fn the_pods_of_a_node_that_has_gone_stay_closed_after_a_restart() {
        let pods = |range: &str| EncryptedRange { list: EncryptedList::Pods, range: range.parse().unwrap() };
        let (of_node, of_option, start) = (pods("10.2.1.0/24"), pods("10.3.0.0/16"), runtime::now());
        let mut guard = Guard::default();
        guard.restore(&[(of_node, RangeOrigin::Node), (of_option, RangeOrigin::Configuration)].into(), start);
        let closed = Closed { is_strict: false, cover: FloatingCover::None, own_floating: &[] };
        assert_eq!(Vec::from_iter(guard.ranges(&[], &closed, start)), [of_node]);
        assert_eq!(guard.ranges(&[], &closed, start + RANGES_STAY).count(), 0);
    }
}
