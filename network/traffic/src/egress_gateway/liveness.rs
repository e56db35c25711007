//! Pings the nodes that can be gateways. Each node decides for itself, so a gateway is replaced also while the store is down.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};

/// Time between two probes.
const EVERY: Duration = Duration::from_secs(1);
/// How long each waits for its answer. After a first miss the next probes follow at once.
const TIMEOUT: Duration = Duration::from_millis(600);
/// Probes in a row without an answer after which a node is dead.
const MISSES: u32 = 3;
/// Answers in a row after which it is back. Each change of the gateway ends the open connections.
const ANSWERS: u32 = 10;

#[derive(Default)]
pub(super) struct Liveness {
    probes: JoinSet<()>,
    probed: BTreeMap<IpAddr, AbortHandle>,
    dead: watch::Sender<BTreeSet<IpAddr>>,
    /// What [`Self::dead`] returned last.
    seen: BTreeSet<IpAddr>,
}

/// What the probes of one address have shown.
#[derive(Default)]
struct Record {
    is_dead: bool,
    has_answered: bool,
    /// Results in a row that contradict `is_dead`.
    doubts: u32,
}

impl Liveness {
    /// Probes these addresses and no others.
    pub(super) fn follow(&mut self, addresses: &BTreeSet<IpAddr>) {
        for (ip, probe) in self.probed.extract_if(.., |ip, _| !addresses.contains(ip)) {
            probe.abort();
            self.dead.send_if_modified(|dead| dead.remove(&ip));
        }
        while self.probes.try_join_next().is_some() {}
        for ip in addresses {
            self.probed.entry(*ip).or_insert_with(|| self.probes.spawn(probe(*ip, self.dead.clone())));
        }
    }

    pub(super) fn dead(&mut self) -> BTreeSet<IpAddr> {
        self.seen.clone_from(&self.dead.borrow());
        self.seen.clone()
    }

    /// Returns when [`Self::dead`] has another result than last time.
    pub(super) async fn changed(&self) {
        let _ = self.dead.subscribe().wait_for(|dead| *dead != self.seen).await;
    }
}

async fn probe(ip: IpAddr, dead: watch::Sender<BTreeSet<IpAddr>>) {
    let mut record = Record::default();
    loop {
        let began = tokio::time::Instant::now();
        record.note(matches!(tokio::time::timeout(TIMEOUT, health::ping(ip, 3)).await, Ok(Ok(()))));
        if dead.send_if_modified(|dead| if record.is_dead { dead.insert(ip) } else { dead.remove(&ip) }) {
            tracing::info!(router = %ip, answers = !record.is_dead, "a node that can be an egress gateway has changed");
        }
        tokio::time::sleep_until(began + if !record.is_dead && record.doubts > 0 { TIMEOUT } else { EVERY }).await;
    }
}

impl Record {
    /// A node that has never answered has no connections to lose, so the first results count at once.
    fn note(&mut self, answers: bool) {
        self.doubts = if answers == self.is_dead { self.doubts + 1 } else { 0 };
        if self.doubts
            >= if !self.has_answered {
                1
            } else if self.is_dead {
                ANSWERS
            } else {
                MISSES
            }
        {
            (self.is_dead, self.doubts) = (!self.is_dead, 0);
        }
        self.has_answered |= answers;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_dies_soon_and_comes_back_slowly() {
        for (answers, dead) in [("+--+---", "      x"), ("--+", "xx "), ("+---+-++++++++++", "   xxxxxxxxxxxx ")] {
            let mut record = Record::default();
            let after = |answer| {
                record.note(answer == '+');
                if record.is_dead { 'x' } else { ' ' }
            };
            assert_eq!(answers.chars().map(after).collect::<String>(), dead, "{answers}");
        }
    }
}
