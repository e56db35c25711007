//! What each node has proved, and when to ask it again. Times are since 1970, because certificates end at such times.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use datapath::proofs::Pair;
use model::NumericIdentity;

use crate::wanted::ByNode;

const REFRESH: Duration = Duration::from_secs(600);
const FIRST_RETRY: Duration = Duration::from_millis(100);
const LAST_RETRY: Duration = Duration::from_secs(10);
/// A node is reported after it has failed this often in a row, which takes six seconds.
const PATIENCE: u32 = 7;

pub(crate) enum Answer {
    /// With the end of its certificate, in seconds.
    Hosts { identities: BTreeSet<NumericIdentity>, until: u64 },
    /// Its certificate is not valid.
    Untrusted(String),
    /// What it has proved before still holds.
    Nothing(String),
}

#[derive(Default)]
pub(crate) struct Ledger(BTreeMap<IpAddr, Entry>);

#[derive(Default)]
struct Entry {
    wanted: BTreeSet<NumericIdentity>,
    proved: BTreeSet<NumericIdentity>,
    until: u64,
    due: Duration,
    is_being_asked: bool,
    failures: u32,
    failure: String,
}

impl Ledger {
    /// Takes over the proofs of an earlier agent.
    pub(crate) fn restore(&mut self, proofs: impl IntoIterator<Item = (Pair, u64)>) {
        for ((node, identity), until) in proofs {
            let entry = self.0.entry(node).or_default();
            entry.proved.insert(identity);
            entry.until = until;
        }
    }

    pub(crate) fn want(&mut self, mut wanted: ByNode) {
        wanted.keys().for_each(|node| _ = self.0.entry(*node).or_default());
        for (node, entry) in &mut self.0 {
            let now = wanted.remove(node).unwrap_or_default();
            if now.iter().any(|it| !entry.wanted.contains(it) && !entry.proved.contains(it)) {
                entry.due = Duration::ZERO;
            }
            entry.wanted = now;
        }
    }

    pub(crate) fn ask_all_again(&mut self) {
        self.0.values_mut().for_each(|entry| entry.due = Duration::ZERO);
    }

    /// Ends proofs that are too old, and returns up to `limit` nodes to ask now. `is_complete`: all that is wanted is known.
    pub(crate) fn tick(&mut self, now: Duration, is_complete: bool, limit: usize) -> Vec<IpAddr> {
        self.0.retain(|_, entry| {
            if entry.until <= now.as_secs() {
                entry.proved.clear();
            }
            // The clock may have been set back.
            entry.due = entry.due.min(now + REFRESH);
            !(is_complete && entry.wanted.is_empty() && entry.due <= now && !entry.is_being_asked)
        });
        let mut due: Vec<_> =
            self.0.iter_mut().filter(|(_, it)| !it.is_being_asked && !it.wanted.is_empty() && it.due <= now).collect();
        due.sort_by_key(|(_, entry)| entry.due);
        due.into_iter()
            .take(limit)
            .map(|(node, entry)| {
                (entry.is_being_asked, entry.due) = (true, now + REFRESH);
                *node
            })
            .collect()
    }

    pub(crate) fn answered(&mut self, node: IpAddr, answer: Answer, now: Duration) {
        let Some(entry) = self.0.get_mut(&node) else { return };
        entry.is_being_asked = false;
        entry.failure = match answer {
            Answer::Hosts { mut identities, until } => {
                // Only the ipcache knows which identities the node's cluster may have.
                identities.retain(|it| entry.wanted.contains(it) || entry.proved.contains(it));
                (entry.proved, entry.until) = (identities, until);
                let Some(missing) = entry.wanted.difference(&entry.proved).next() else {
                    let halfway = now + Duration::from_secs(until).saturating_sub(now) / 2;
                    (entry.failures, entry.due) = (0, entry.due.min(halfway.max(now + FIRST_RETRY)));
                    return;
                };
                format!("the store says that it hosts the identity {missing}, and its agent does not")
            }
            Answer::Untrusted(why) => {
                entry.proved.clear();
                why
            }
            Answer::Nothing(why) => why,
        };
        entry.due = entry.due.min(now + (FIRST_RETRY * (1 << entry.failures.min(16))).min(LAST_RETRY));
        entry.failures = entry.failures.saturating_add(1);
    }

    pub(crate) fn next_due(&self) -> Option<Duration> {
        self.0.values().filter(|it| !it.is_being_asked && !it.wanted.is_empty()).map(|it| it.due).min()
    }

    pub(crate) fn proofs(&self) -> BTreeMap<Pair, u64> {
        self.0.iter().flat_map(|(node, it)| it.proved.iter().map(|identity| ((*node, *identity), it.until))).collect()
    }

    /// The nodes of which a proof has been missing for a while, and why.
    pub(crate) fn failures(&self) -> impl Iterator<Item = (IpAddr, &str)> {
        let failing = self.0.iter().filter(|(_, it)| it.failures >= PATIENCE && !it.wanted.is_subset(&it.proved));
        failing.map(|(node, entry)| (*node, entry.failure.as_str()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 1));
    const NOW: Duration = Duration::from_secs(1_000);

    fn set(numbers: &[u32]) -> BTreeSet<NumericIdentity> {
        numbers.iter().copied().map(NumericIdentity::new).collect()
    }

    fn proved(ledger: &Ledger) -> Vec<u32> {
        ledger.proofs().keys().map(|(_, identity)| identity.get()).collect()
    }

    fn with_a_proof() -> Ledger {
        let mut ledger = Ledger::default();
        ledger.want([(NODE, set(&[300]))].into());
        assert_eq!(ledger.tick(NOW, true, 8), [NODE]);
        ledger.answered(NODE, Answer::Hosts { identities: set(&[300, 70_000]), until: 9_000 }, NOW);
        ledger
    }

    #[test]
    fn a_node_proves_only_what_the_store_says_too() {
        let mut ledger = with_a_proof();
        assert_eq!(proved(&ledger), [300]);
        assert!(ledger.tick(NOW, true, 8).is_empty());
        ledger.want([(NODE, set(&[300, 301]))].into());
        for round in 0..PATIENCE {
            let now = NOW + LAST_RETRY * round;
            assert_eq!((ledger.failures().count(), ledger.tick(now, true, 8)), (0, vec![NODE]));
            ledger.answered(NODE, Answer::Hosts { identities: set(&[300]), until: 9_000 }, now);
        }
        assert_eq!(proved(&ledger), [300]);
        assert!(ledger.failures().any(|(_, why)| why.contains("identity 301")));
    }

    #[test]
    fn a_proof_outlives_silence_but_not_its_certificate() {
        let (mut silent, mut untrusted) = (with_a_proof(), with_a_proof());
        silent.answered(NODE, Answer::Nothing("no answer".to_owned()), NOW + REFRESH);
        untrusted.answered(NODE, Answer::Untrusted("unknown issuer".to_owned()), NOW + REFRESH);
        assert_eq!((proved(&silent), proved(&untrusted)), (vec![300], vec![]));
        silent.tick(Duration::from_secs(9_000), true, 8);
        assert!(proved(&silent).is_empty());
    }

    #[test]
    fn an_earlier_agents_proofs_stay_until_all_is_known() {
        let mut ledger = Ledger::default();
        ledger.restore(with_a_proof().proofs());
        ledger.tick(NOW, false, 8);
        assert_eq!(proved(&ledger), [300]);
        ledger.tick(NOW, true, 8);
        assert!(proved(&ledger).is_empty());
    }
}
