//! Checks the rules for identity numbers against the complete history of a store, and attributes each violation to the
//! write that caused it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use anyhow::{Context, Result, ensure};
use etcd_client::{Client, EventType, GetOptions, WatchOptions};

const BASE: &str = "cilium/state/identities/v1/";
/// Our operator writes a key with this part in the transaction that deletes a number.
const FREED: &str = "/identity/freed/";

/// One change of one key.
#[derive(Debug, Clone)]
pub(super) struct Write {
    pub(super) revision: i64,
    pub(super) key: String,
    /// `None` if the key was deleted.
    pub(super) value: Option<String>,
}

/// The side that wrote.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Side {
    Ours,
    Cilium,
}

/// A write that violates a rule.
#[derive(Debug)]
pub(super) struct Violation {
    pub(super) side: Side,
    revision: i64,
    what: String,
    labels: String,
}

/// The state of the store after the writes so far.
#[derive(Default)]
struct State {
    /// Labels by number.
    masters: BTreeMap<u32, String>,
    /// Numbers by labels and node.
    users: BTreeMap<String, BTreeMap<String, u32>>,
}

/// Statistics of a history.
#[derive(Debug, Default)]
pub(super) struct Totals {
    pub(super) writes: usize,
    pub(super) label_sets: usize,
    pub(super) numbers: usize,
    pub(super) users_of: BTreeMap<&'static str, usize>,
    pub(super) collected_by: BTreeMap<&'static str, usize>,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "revision {}, {:?}: {}", self.revision, self.side, self.what)
    }
}

/// Reads all changes of identity keys since the store's first revision.
pub(super) async fn read(client: &mut Client) -> Result<Vec<Write>> {
    let now = client.get("cilium/", None).await?.header().context("a header")?.revision();
    // Write a key that marks the end of the history.
    client.put(format!("{BASE}end"), "", None).await?;
    let options = WatchOptions::new().with_all_keys().with_start_revision(1);
    let mut stream = client.watch("", Some(options)).await?;
    let mut writes = Vec::new();
    while let Some(message) = stream.message().await? {
        for event in message.events() {
            let kv = event.kv().context("an event has a key")?;
            if kv.mod_revision() > now {
                whole(client, &writes, now).await?;
                return Ok(writes);
            }
            let value =
                (event.event_type() == EventType::Put).then(|| String::from_utf8_lossy(kv.value()).into_owned());
            let key = String::from_utf8_lossy(kv.key()).into_owned();
            if !key.starts_with(BASE) && !key.contains(FREED) {
                continue;
            }
            writes.push(Write { revision: kv.mod_revision(), key, value });
        }
    }
    anyhow::bail!("the watch has ended")
}

/// Checks that the history is complete, by comparing its result with the store. If a write were missing, the wrong side
/// could be blamed.
async fn whole(client: &mut Client, writes: &[Write], now: i64) -> Result<()> {
    let listed = client.get(BASE, Some(GetOptions::new().with_prefix().with_revision(now))).await?;
    let listed: BTreeMap<_, _> = listed.kvs().iter().map(|kv| (kv.key().to_vec(), kv.mod_revision())).collect();
    let mut made = BTreeMap::new();
    for write in writes.iter().filter(|write| write.key.starts_with(BASE)) {
        match write.value {
            Some(_) => drop(made.insert(write.key.clone().into_bytes(), write.revision)),
            None => drop(made.remove(write.key.as_bytes())),
        }
    }
    let differs = made.iter().filter(|(key, revision)| listed.get(*key) != Some(revision));
    let differs = differs.chain(listed.iter().filter(|(key, _)| !made.contains_key(*key)));
    let differs: Vec<_> = differs.map(|(key, at)| format!("{} {at}", String::from_utf8_lossy(key))).take(5).collect();
    ensure!(differs.is_empty(), "the history is not what the store has: {differs:#?}");
    Ok(())
}

/// Returns the violations in order. `ours` is the prefix of our nodes' addresses.
pub(super) fn judge(writes: &[Write], ours: &str) -> (Vec<Violation>, Totals) {
    let mut state = State::default();
    let mut violations = Vec::new();
    let (mut sets, mut numbers, mut totals) = (BTreeSet::new(), BTreeSet::new(), Totals::default());
    for revision in writes.chunk_by(|a, b| a.revision == b.revision) {
        // Only slave keys show which side wrote. Our transactions write a slave key together with each master key.
        let suffixes = || revision.iter().filter_map(|write| user(&write.key)).map(|(_, node)| node);
        let collects = revision.iter().any(|write| write.key.contains(FREED) && write.value.is_some());
        let is_ours = collects || suffixes().any(|node| node.starts_with(ours));
        let side = if is_ours { Side::Ours } else { Side::Cilium };
        for write in revision {
            totals.writes += 1;
            if write.value.is_none() && write.key.strip_prefix(BASE).is_some_and(|rest| rest.starts_with("id/")) {
                *totals.collected_by.entry(if side == Side::Ours { "ours" } else { "Cilium's" }).or_default() += 1;
            }
            let found = state.apply(write);
            violations.extend(found.into_iter().map(|(labels, what)| Violation {
                side,
                revision: write.revision,
                what,
                labels,
            }));
            if let (Some((labels, _)), Some(number)) = (user(&write.key), &write.value) {
                sets.insert(labels.to_owned());
                numbers.insert(number.clone());
                *totals.users_of.entry(if side == Side::Ours { "ours" } else { "Cilium's" }).or_default() += 1;
            }
        }
        violations.extend(state.settle(revision).into_iter().map(|(labels, what)| Violation {
            side,
            revision: revision[0].revision,
            what,
            labels,
        }));
    }
    (totals.label_sets, totals.numbers) = (sets.len(), numbers.len());
    (violations, totals)
}

/// Lists all changes of the labels up to a violation, one per line, to show what led to it.
pub(super) fn trail(writes: &[Write], violation: &Violation) -> Vec<String> {
    let labels = violation.labels.as_str();
    let until = writes.iter().take_while(|write| write.revision <= violation.revision);
    // When a number is deleted, its labels are no longer in the write. So remember the numbers that had them.
    let mut numbers = BTreeSet::new();
    let mut lines = Vec::new();
    for write in until {
        let Some(rest) = write.key.strip_prefix(BASE) else { continue };
        let mut of_them = rest.contains(labels);
        if let Some(number) = rest.strip_prefix("id/") {
            of_them = numbers.contains(number) || write.value.as_deref() == Some(labels);
            if of_them {
                numbers.insert(number.to_owned());
            }
        }
        if of_them {
            let key = rest.replace(labels, "L");
            let value = write.value.as_deref().map_or("gone".to_owned(), |value| value.replace(labels, "L"));
            lines.push(format!("{} {key} = {value}", write.revision));
        }
    }
    lines
}

/// Splits a slave key into labels and node.
fn user(key: &str) -> Option<(&str, &str)> {
    key.strip_prefix(BASE)?.strip_prefix("value/")?.rsplit_once('/')
}

impl State {
    /// Applies one write; returns the rules that it violates by itself.
    fn apply(&mut self, write: &Write) -> Vec<(String, String)> {
        let mut wrong = Vec::new();
        let number = write.key.strip_prefix(BASE).and_then(|rest| rest.strip_prefix("id/")?.parse().ok());
        match (number, user(&write.key), &write.value) {
            (Some(number), _, Some(labels)) => {
                let before = self.masters.insert(number, labels.clone());
                if let Some(before) = before.filter(|before| before != labels) {
                    wrong.push((labels.clone(), format!("number {number} had {before} and was given to {labels}")));
                }
                let others =
                    self.users.iter().filter(|(of, users)| *of != labels && users.values().any(|n| *n == number));
                wrong.extend(others.map(|(of, _)| {
                    (labels.clone(), format!("number {number} is used by {of} and was given to {labels}"))
                }));
            }
            (Some(number), _, None) => {
                let labels = self.masters.remove(&number).unwrap_or_default();
                let user = self.users.get(&labels).and_then(|users| users.iter().find(|(_, n)| **n == number));
                if let Some((node, _)) = user {
                    wrong.push((labels.clone(), format!("number {number} went while {node} uses it for {labels}")));
                }
            }
            (None, Some((labels, node)), Some(value)) => {
                let Ok(number) = value.parse() else {
                    return vec![(labels.to_owned(), format!("{node} uses {labels} with {value}, which is no number"))];
                };
                let users = self.users.entry(labels.to_owned()).or_default();
                users.insert(node.to_owned(), number);
                // If several numbers are in use already, using one of them is not a new violation.
                let joined = users.iter().any(|(of, n)| *of != node && *n == number);
                let other = users.iter().find(|(of, n)| !joined && *of != node && **n != number);
                if let Some((of, n)) = other {
                    wrong.push((labels.to_owned(), format!("{node} uses {labels} with {number}, {of} with {n}")));
                }
            }
            (None, Some((labels, node)), None) => {
                if let Some(users) = self.users.get_mut(labels) {
                    users.remove(node);
                }
            }
            _ => {}
        }
        wrong
    }

    /// Returns the violations after a whole transaction: numbers that are used for labels other than their own.
    fn settle(&self, writes: &[Write]) -> Vec<(String, String)> {
        let mut wrong = Vec::new();
        for write in writes.iter().filter(|write| write.value.is_some()) {
            let Some((labels, node)) = user(&write.key) else { continue };
            let number = self.users.get(labels).and_then(|users| users.get(node));
            let has = number.and_then(|number| self.masters.get(number));
            if let Some(has) = has.filter(|has| *has != labels) {
                wrong.push((labels.to_owned(), format!("{node} uses {labels} with a number of {has}")));
            }
        }
        wrong
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_violation_is_laid_to_the_write_that_made_it() {
        let write = |revision, key: &str, value: &str| Write {
            revision,
            key: format!("{BASE}{key}"),
            value: (!value.is_empty()).then(|| value.to_owned()),
        };
        let judged = |writes: &[Write]| {
            judge(writes, "172.21.").0.iter().map(|found| (found.side, found.revision)).collect::<Vec<_>>()
        };
        let honest = [
            write(1, "id/5", "k8s:a=1;"),
            write(1, "value/k8s:a=1;/172.21.1.1", "5"),
            write(2, "value/k8s:a=1;/172.20.1.1", "5"),
            write(3, "value/k8s:a=1;/172.21.1.1", ""),
            write(4, "value/k8s:a=1;/172.20.1.1", ""),
            write(5, "id/5", ""),
            write(6, "id/5", "k8s:b=1;"),
        ];
        assert_eq!(judged(&honest), []);
        let with = |more: Write| judged(&[&honest[..2], &[more]].concat());
        assert_eq!(with(write(9, "value/k8s:a=1;/172.20.1.1", "6")), [(Side::Cilium, 9)], "two numbers");
        assert_eq!(with(write(9, "value/k8s:a=1;/172.21.1.2", "6")), [(Side::Ours, 9)], "two numbers of ours");
        assert_eq!(with(write(9, "value/k8s:b=1;/172.21.1.2", "5")), [(Side::Ours, 9)], "a number of others");
        assert_eq!(with(write(9, "id/5", "k8s:b=1;")), [(Side::Cilium, 9), (Side::Cilium, 9)], "two label sets");
        let split = write(9, "value/k8s:a=1;/172.20.1.1", "6");
        let joins = write(10, "value/k8s:a=1;/172.21.1.2", "6");
        assert_eq!(judged(&[&honest[..2], &[split, joins]].concat()), [(Side::Cilium, 9)], "the second joins");
        assert_eq!(with(write(9, "id/5", "")), [(Side::Cilium, 9)], "a number in use is collected");
        let freed = Write { revision: 9, key: format!("causeway/v1/east{FREED}5"), value: Some(String::new()) };
        assert_eq!(judged(&[&honest[..2], &[write(9, "id/5", ""), freed]].concat()), [(Side::Ours, 9)], "by ours");
        let found = judge(&[&honest[..2], &[write(9, "id/5", "")]].concat(), "172.21.").0;
        let trail = trail(&[&honest[..2], &[write(9, "id/5", "")]].concat(), &found[0]);
        assert_eq!(trail, ["1 id/5 = L", "1 value/L/172.21.1.1 = 5", "9 id/5 = gone"]);
        // Our side writes both keys in one transaction.
        let ours = [write(9, "id/5", "k8s:b=1;"), write(9, "value/k8s:b=1;/172.21.1.2", "5")];
        assert!(judged(&[&honest[..2], &ours].concat()).iter().all(|found| *found == (Side::Ours, 9)));
    }
}
