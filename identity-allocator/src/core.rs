//! The state machine that assigns identity numbers to the label sets of this node.

mod attempt;
mod pick;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kvstore::Revision;
use model::{Labels, NumericIdentity};
use runtime::Backoff;
use tables::Grant;
use wire::own::Reservation;

pub use self::attempt::{Attempt, Mode, Outcome, Users};

/// Delay after the first failure. It doubles with each further failure, up to [`MAX_BACKOFF`].
const BACKOFF: Duration = Duration::from_millis(20);
/// Maximum delay between attempts. If a lock holder dies, its lock disappears within its lease of 25 s. One request per
/// second until then is cheap.
const MAX_BACKOFF: Duration = Duration::from_secs(1);
/// Number of consecutive rejections after which the requester gets the reason. A few are normal if many nodes allocate
/// at the same time.
const TELL_AFTER: u32 = 3;
/// How long numbers of the previous run are kept without a request. Their pods usually request them immediately; after
/// a reboot of the machine, within minutes.
const UNCLAIMED: Duration = Duration::from_secs(120);
/// Interval at which the keys of used numbers are written again, as in Cilium.
const KEEP_ALIVE: Duration = Duration::from_secs(300);

/// An action that the driver must perform.
#[derive(Debug, Clone, PartialEq)]
pub enum Effect {
    /// Run the transaction and pass the result to [`Core::handle_outcome`].
    Try(Attempt),
    /// Delete this node's slave key for the labels.
    Forget(Labels),
    /// Send the answer to the requester.
    Grant(Labels, Grant),
    /// Delete the answer, because the labels are no longer requested.
    Withdraw(Labels),
}

/// The label sets that this node uses.
pub struct Core {
    range: RangeInclusive<u32>,
    sets: BTreeMap<Labels, Set>,
    /// The label sets by the number that they have.
    granted: BTreeMap<NumericIdentity, Labels>,
    /// Counts the changes of [`Core::held`].
    held_version: u64,
    /// The next deadline of each label set: for another attempt, or for writing its keys again.
    timers: BTreeSet<(Instant, Labels)>,
    /// The numbers in the store, with revision and labels.
    known: BTreeMap<NumericIdentity, (i64, Labels)>,
    /// The same, by labels and then by revision.
    by_labels: BTreeSet<(Labels, i64, NumericIdentity)>,
    /// Numbers that were rejected because the operator deleted them recently. They are only tried again if no other
    /// number is free.
    collected: BTreeSet<NumericIdentity>,
    /// The store's reservation as it was last read, with its revision.
    reservation: Option<(Revision, Reservation)>,
    synced: bool,
    /// Whether the last search found no free number, and none has become free since. Then another search is pointless.
    exhausted: bool,
    random: u64,
    effects: VecDeque<Effect>,
}

struct Set {
    requested: bool,
    phase: Phase,
    /// The number in use. It is kept while another one is being allocated.
    granted: Option<NumericIdentity>,
    failures: u32,
    /// The number in another node's slave key, if its master key is missing.
    orphan: Option<NumericIdentity>,
}

#[derive(Debug, Clone, PartialEq)]
enum Phase {
    /// Waiting for the first complete list of the store.
    Unsynced,
    /// Waiting for the result of a transaction.
    Trying(Attempt),
    /// The keys are written, but our own watch has not shown the number yet.
    Confirming(NumericIdentity),
    /// Waiting until this time before the next attempt.
    Waiting(Instant),
    /// The number is in use. At this time, its keys are written again.
    InUse(NumericIdentity, Instant),
}

// === impl Phase ===

impl Phase {
    /// The time at which the phase ends, if it has a deadline.
    fn timer(&self) -> Option<Instant> {
        match self {
            Self::Waiting(at) | Self::InUse(_, at) => Some(*at),
            _ => None,
        }
    }
}

// === impl Core ===

impl Core {
    /// Creates the state of a node that may use the numbers in `range`. `seed` initialises the random generator.
    pub fn new(range: RangeInclusive<u32>, seed: u64) -> Self {
        Self {
            range,
            sets: BTreeMap::new(),
            granted: BTreeMap::new(),
            held_version: 0,
            timers: BTreeSet::new(),
            known: BTreeMap::new(),
            by_labels: BTreeSet::new(),
            collected: BTreeSet::new(),
            reservation: None,
            synced: false,
            exhausted: false,
            random: seed | 1,
            effects: VecDeque::new(),
        }
    }

    /// Restores a number of the previous run. It is granted immediately and verified when the store responds.
    pub fn handle_restored(&mut self, labels: Labels, number: NumericIdentity) {
        let set = Set { requested: false, phase: Phase::Unsynced, granted: Some(number), failures: 0, orphan: None };
        self.granted.insert(number, labels.clone());
        self.sets.insert(labels, set);
    }

    /// Records that an endpoint uses the labels.
    pub fn handle_request(&mut self, now: Instant, labels: Labels) {
        let fresh = || Set { requested: true, phase: Phase::Unsynced, granted: None, failures: 0, orphan: None };
        let set = self.sets.entry(labels.clone()).or_insert_with(fresh);
        let unclaimed = !std::mem::replace(&mut set.requested, true) && matches!(set.phase, Phase::Waiting(_));
        if let Some(number) = set.granted {
            self.effects.push_back(Effect::Grant(labels.clone(), Grant::Identity(number)));
        }
        if self.synced && (unclaimed || matches!(set.phase, Phase::Unsynced)) {
            self.start(now, &labels);
        }
    }

    /// Records that no endpoint uses the labels any more.
    pub fn handle_release(&mut self, labels: &Labels) {
        let Some(set) = self.sets.get_mut(labels) else { return };
        self.exhausted = false;
        set.requested = false;
        // A running transaction may still write the slave key, so in that case delete it after the response.
        if !matches!(set.phase, Phase::Trying(_)) {
            self.drop_set(labels);
            self.effects.push_back(Effect::Forget(labels.clone()));
        }
        self.effects.push_back(Effect::Withdraw(labels.clone()));
    }

    /// Records that the store has a number with these labels.
    pub fn handle_known(&mut self, now: Instant, number: NumericIdentity, labels: Labels, create_revision: i64) {
        self.forget_number(number);
        self.collected.remove(&number);
        self.by_labels.insert((labels.clone(), create_revision, number));
        self.known.insert(number, (create_revision, labels.clone()));
        if self.sets.contains_key(&labels) {
            self.look_again(now, &labels);
        }
        if let Some(held) = self.granted.get(&number).filter(|held| **held != labels).cloned() {
            tracing::error!(
                %number, ours = %held, theirs = %labels,
                "another node gave this identity number to other labels: taking a new one"
            );
            self.set_granted(&held, None);
            self.start(now, &held);
        }
    }

    /// Records that the store no longer has a number.
    pub fn handle_unknown(&mut self, now: Instant, number: NumericIdentity) {
        let Some(labels) = self.forget_number(number) else { return };
        let held = self.sets.get(&labels).is_some_and(|set| set.granted == Some(number));
        if held {
            self.attempt(labels, number, Mode::Recreate, Users::All);
        } else if self.sets.contains_key(&labels) {
            self.look_again(now, &labels);
        }
    }

    /// Records which numbers the store has reserved. The driver reads that after [`Outcome::Outdated`].
    pub fn handle_reservation(&mut self, reservation: Option<(Revision, Reservation)>) {
        self.reservation = reservation;
    }

    /// Records that all numbers in the store at the start have been reported.
    pub fn handle_synced(&mut self, now: Instant) {
        if std::mem::replace(&mut self.synced, true) {
            return;
        }
        let waiting: Vec<Labels> = self
            .sets
            .iter()
            .filter(|(_, set)| set.phase == Phase::Unsynced)
            .map(|(labels, _)| labels.clone())
            .collect();
        for labels in waiting {
            if self.sets.get(&labels).is_some_and(|set| set.requested) {
                self.start(now, &labels);
            } else {
                self.set_phase(&labels, Phase::Waiting(now + UNCLAIMED));
            }
        }
    }

    /// Writes the keys of the labels again. Called when the slave key disappeared with its lease, or the store may have
    /// been replaced.
    pub fn handle_keys_lost(&mut self, now: Instant, labels: &Labels) {
        if let Some(Phase::InUse(number, _)) = self.sets.get(labels).map(|set| set.phase.clone()) {
            self.set_phase(labels, Phase::InUse(number, now));
        }
        self.handle_timeout(now);
    }

    /// Processes the result of [`Effect::Try`].
    pub fn handle_outcome(&mut self, now: Instant, attempt: Attempt, outcome: Outcome) {
        let labels = attempt.labels.clone();
        let Some(set) = self.sets.get_mut(&labels) else { return };
        if set.phase != Phase::Trying(attempt.clone()) {
            return;
        }
        if !set.requested {
            self.drop_set(&labels);
            self.effects.push_back(Effect::Forget(labels));
            return;
        }
        match outcome {
            Outcome::Done => {
                set.failures = 0;
                set.orphan = None;
                self.set_phase(&labels, Phase::Confirming(attempt.number));
                self.look_again(now, &labels);
            }
            Outcome::Failed(reason) => {
                if set.granted.is_none() {
                    self.effects.push_back(Effect::Grant(labels.clone(), Grant::Failed(reason)));
                }
                self.back_off(now, &labels);
            }
            Outcome::Users(users) => self.follow_users(now, attempt, &users),
            // Every node that uses the number tries to restore its key. The transaction checks that the number is still
            // unused.
            Outcome::Missing => self.attempt(labels, attempt.number, Mode::Recreate, Users::All),
            Outcome::Freed => self.handle_freed(now, &attempt),
            // This is no failure, so the next choice is again the one that other nodes make.
            Outcome::Outdated => self.set_phase(&labels, Phase::Waiting(now + BACKOFF)),
            Outcome::Locked => self.refused(now, &labels, "another node or the operator holds a lock on them"),
            Outcome::Taken | Outcome::Different => {
                self.refused(now, &labels, &format!("identity {} was given to other labels", attempt.number));
            }
        }
    }

    /// Gives up a number that the operator has deleted, even if our table still has it or this node used it.
    fn handle_freed(&mut self, now: Instant, attempt: &Attempt) {
        let Attempt { labels, number, .. } = attempt;
        self.forget_number(*number);
        self.collected.insert(*number);
        if let Some(set) = self.sets.get_mut(labels) {
            set.orphan = None;
            if set.granted == Some(*number) {
                tracing::warn!(%number, %labels, "this identity number was deleted as unused: taking a new one");
                self.set_granted(labels, None);
            }
        }
        self.refused(now, labels, &format!("identity {number} was deleted a short while ago"));
    }

    fn refused(&mut self, now: Instant, labels: &Labels, reason: &str) {
        self.back_off(now, labels);
        let tell = self.sets.get(labels).is_some_and(|set| set.granted.is_none() && set.failures >= TELL_AFTER);
        if tell {
            let reason = format!("{reason}; trying again");
            self.effects.push_back(Effect::Grant(labels.clone(), Grant::Failed(reason)));
        }
    }

    /// Processes expired deadlines.
    pub fn handle_timeout(&mut self, now: Instant) {
        let later = self.timers.split_off(&(now + Duration::from_nanos(1), Labels::default()));
        let due: Vec<Labels> =
            std::mem::replace(&mut self.timers, later).into_iter().map(|(_, labels)| labels).collect();
        for labels in due {
            if self.sets.get(&labels).is_some_and(|set| !set.requested) {
                self.drop_set(&labels);
                self.effects.push_back(Effect::Forget(labels));
                continue;
            }
            self.start(now, &labels);
        }
    }

    /// Returns the next action for the driver.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// The time at which [`handle_timeout`](Self::handle_timeout) must be called.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.timers.first().map(|(at, _)| *at)
    }

    /// The numbers in use, which the driver saves to a file.
    pub fn held(&self) -> impl Iterator<Item = (&Labels, NumericIdentity)> {
        self.sets.iter().filter_map(|(labels, set)| Some((labels, set.granted?)))
    }

    /// Changes whenever [`held`](Self::held) changes.
    pub fn held_version(&self) -> u64 {
        self.held_version
    }

    /// Starts an attempt to get a number for the labels.
    fn start(&mut self, now: Instant, labels: &Labels) {
        let Some(set) = self.sets.get(labels) else { return };
        let held = set.granted.filter(|number| self.known.get(number).is_some_and(|(_, of)| of == labels));
        if let Some(number) = held.or_else(|| self.youngest(labels)) {
            self.attempt(labels.clone(), number, Mode::Known, Users::All);
        } else if let Some(number) = set.granted.or(set.orphan) {
            self.attempt(labels.clone(), number, Mode::Recreate, Users::All);
        } else if let Some(number) = self.pick(labels, set.failures) {
            self.attempt(labels.clone(), number, Mode::New, Users::Nobody);
        } else {
            let (first, last) = (self.range.start(), self.range.end());
            let reason = format!("every identity from {first} to {last} is in use: delete unused label sets");
            self.effects.push_back(Effect::Grant(labels.clone(), Grant::Failed(reason)));
            self.back_off(now, labels);
        }
    }

    /// Repeats an attempt that failed because of the nodes that use the labels. Uses the number that they have, or the
    /// oldest one if there are several.
    fn follow_users(&mut self, now: Instant, failed: Attempt, users: &[(NumericIdentity, Bytes)]) {
        let labels = failed.labels.clone();
        let age = |number: NumericIdentity| {
            self.known.get(&number).filter(|(_, of)| *of == labels).map(|(revision, _)| (*revision, number))
        };
        let in_range = || users.iter().filter(|(number, _)| self.range.contains(&number.get()));
        let oldest = in_range().filter_map(|(number, key)| Some((age(*number)?, key))).min_by_key(|(age, _)| *age);
        let one = |number: NumericIdentity, key: &Bytes| match users.iter().all(|(other, _)| *other == number) {
            true => Users::All,
            false => Users::One(key.clone()),
        };
        let next = match (oldest, in_range().next()) {
            (Some(((_, number), key)), _) => {
                Attempt { number, mode: Mode::Known, users: one(number, key), ..failed.clone() }
            }
            (None, None) => Attempt { users: former_users(users, failed.mode), ..failed.clone() },
            // The master key may exist, but our watch has not shown it yet. So wait once before creating it.
            (None, Some((number, key))) => {
                let set = self.sets.get_mut(&labels);
                let again = set.is_some_and(|set| set.orphan.replace(*number) == Some(*number));
                if !again {
                    return self.back_off(now, &labels);
                }
                Attempt { number: *number, mode: Mode::Recreate, users: one(*number, key), ..failed.clone() }
            }
        };
        match next == failed {
            // There are more users than the transaction returned.
            true => self.back_off(now, &next.labels),
            false => self.send(next),
        }
    }

    fn attempt(&mut self, labels: Labels, number: NumericIdentity, mode: Mode, users: Users) {
        let reservation = self.reservation.as_ref().map_or(0, |(revision, _)| *revision);
        self.send(Attempt { labels, number, mode, users, reservation });
    }

    fn send(&mut self, attempt: Attempt) {
        let Some(set) = self.sets.get(&attempt.labels) else { return };
        if set.phase != Phase::Trying(attempt.clone()) {
            self.set_phase(&attempt.labels, Phase::Trying(attempt.clone()));
            self.effects.push_back(Effect::Try(attempt));
        }
    }

    /// Checks whether news from the store confirms the number of the labels, or offers one to a waiting label set.
    fn look_again(&mut self, now: Instant, labels: &Labels) {
        let youngest = self.youngest(labels);
        let is_ours = |number| self.known.get(&number).is_some_and(|(_, of)| of == labels);
        let confirmed = match self.sets.get(labels).map(|set| &set.phase) {
            Some(Phase::Confirming(number)) => Some(*number).filter(|number| is_ours(*number)),
            Some(Phase::Waiting(_)) => {
                if let Some(number) = youngest.filter(|_| self.sets.get(labels).is_some_and(|set| set.requested)) {
                    self.attempt(labels.clone(), number, Mode::Known, Users::All);
                }
                None
            }
            _ => None,
        };
        if let Some(number) = confirmed {
            self.set_phase(labels, Phase::InUse(number, now + KEEP_ALIVE));
            self.set_granted(labels, Some(number));
            self.effects.push_back(Effect::Grant(labels.clone(), Grant::Identity(number)));
        }
    }

    /// Returns the newest number with these labels. Cilium's allocators remember the newest one, too, and use it
    /// without checking which numbers are in use.
    fn youngest(&self, labels: &Labels) -> Option<NumericIdentity> {
        let at = |revision| (labels.clone(), revision, NumericIdentity::UNKNOWN);
        let numbers = self.by_labels.range(at(i64::MIN)..=at(i64::MAX));
        numbers.rev().map(|(.., number)| *number).find(|number| self.range.contains(&number.get()))
    }

    fn forget_number(&mut self, number: NumericIdentity) -> Option<Labels> {
        let (revision, labels) = self.known.remove(&number)?;
        self.exhausted = false;
        self.by_labels.remove(&(labels.clone(), revision, number));
        Some(labels)
    }

    fn back_off(&mut self, now: Instant, labels: &Labels) {
        let Some(set) = self.sets.get_mut(labels) else { return };
        set.failures += 1;
        let wait = Backoff::new(BACKOFF, MAX_BACKOFF).after(set.failures);
        self.set_phase(labels, Phase::Waiting(now + wait));
    }

    fn set_phase(&mut self, labels: &Labels, phase: Phase) {
        let Some(set) = self.sets.get_mut(labels) else { return };
        let before = std::mem::replace(&mut set.phase, phase);
        let after = set.phase.timer();
        if let Some(at) = before.timer() {
            self.timers.remove(&(at, labels.clone()));
        }
        if let Some(at) = after {
            self.timers.insert((at, labels.clone()));
        }
    }

    fn set_granted(&mut self, labels: &Labels, number: Option<NumericIdentity>) {
        let Some(set) = self.sets.get_mut(labels) else { return };
        if set.granted != number {
            self.held_version += 1;
        }
        if let Some(before) = std::mem::replace(&mut set.granted, number)
            && self.granted.get(&before) == Some(labels)
        {
            self.granted.remove(&before);
        }
        if let Some(number) = number {
            self.granted.insert(number, labels.clone());
        }
    }

    fn drop_set(&mut self, labels: &Labels) {
        self.set_granted(labels, None);
        self.set_phase(labels, Phase::Unsynced);
        self.sets.remove(labels);
    }
}

/// What an attempt requires if no user has a number of the cluster's range.
fn former_users(users: &[(NumericIdentity, Bytes)], mode: Mode) -> Users {
    let Some((number, key)) = users.first() else { return Users::Nobody };
    // That all have this number proves that no other node has created one meanwhile.
    let needs_all = mode == Mode::New && users.iter().all(|(other, _)| other == number);
    Users::Former { number: *number, key: (!needs_all).then(|| key.clone()) }
}

#[cfg(test)]
mod tests;
