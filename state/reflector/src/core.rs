//! The rules of an import, without clock, store or table: the store's events in, effects on the table out.

mod absence_proof;
mod deleted_rows;
mod deletes_by_revision;
mod flap_damping;
mod hold;
mod quarantine;
mod rejections;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Instant;

use kvstore::{Event, KeyValue, Revision, Violation};
use model::ClusterName;
use runtime::printable;
use statedb::{Row, RowRef, Snapshot};
use tables::{Alarm, Rejected};

pub use absence_proof::{AbsenceProof, Decision};
pub use flap_damping::{FLAP_MAX_CHANGES, FLAP_WINDOW};
pub use hold::{HOLD, HOLD_MIN_KEYS, HOLD_WINDOW};

use self::deleted_rows::DeletedRows;
use self::deletes_by_revision::DeletesByRevision;
use self::flap_damping::FlapDamping;
use self::hold::Hold;
use self::quarantine::{Kept, Quarantine};
use crate::{BrokenRule, Decode, Decoded, DeleteHold, Evidence};

const STORE_UNKNOWN: &str = "store-unknown";

/// Follows one prefix.
pub struct Core<D: Decode> {
    decode: D,
    prefix: String,
    /// Keys that the store has.
    live: usize,
    quarantine: Quarantine<D::Row>,
    /// Limits how often a key may change; `None` for our own cluster.
    damping: Option<FlapDamping>,
    /// The store holds copies, all of them on leases.
    leased: bool,
    /// The first list is complete. Changes are counted only after it: it reports each key once, and too many of them.
    listed: bool,
    /// Claims were refused since the alarm about them was raised. It is raised once for a whole batch.
    has_new_claims: bool,
    hold: Hold<D::Row>,
    /// Keys whose last value announced their delete. At most as many as the store has.
    announced: BTreeSet<String>,
    absence: AbsenceProof,
    effects: VecDeque<Effect<D::Row>>,
}

/// What the driver does, in order.
#[derive(Debug, Clone, PartialEq)]
pub enum Effect<R: Row> {
    /// Write a row.
    Upsert(R),
    /// Delete a row.
    Delete(R::Key),
    /// Show a key in quarantine, count it and log it once.
    Reject(Rejected),
    /// The key is out of quarantine.
    Unquarantine(<Rejected as Row>::Key),
    /// Show an alarm.
    Alarm(Alarm),
    /// The alarm's cause is gone.
    ClearAlarm(Arc<str>),
    /// The first list is complete: delete rows that were restored from disk and are not in it.
    Done {
        /// Restored rows that stay, because their keys are in quarantine.
        keep: BTreeSet<R::Key>,
    },
    /// No key is missing in the store any more. For the nodes this becomes [`Evidence::nodes_back`].
    Proven,
    /// List again.
    Relist,
    /// Delete what the unknown store lacks.
    AcceptAbsence,
}

// === impl Core ===

impl<D: Decode> Core<D> {
    /// Nothing is known of the prefix yet.
    pub fn new(decode: D, prefix: String) -> Self {
        Self {
            decode,
            prefix,
            live: 0,
            quarantine: Quarantine::new(),
            damping: None,
            leased: false,
            listed: false,
            has_new_claims: false,
            hold: Hold::new(),
            announced: BTreeSet::new(),
            absence: if D::IS_OF_OPERATOR { AbsenceProof::of_operator() } else { AbsenceProof::default() },
            effects: VecDeque::new(),
        }
    }

    /// Limits a key that changes constantly to one change per second: for the data of other clusters.
    pub fn with_flap_damping(self) -> Self {
        Self { damping: Some(FlapDamping::default()), ..self }
    }

    /// For a store that holds copies: there every key is on a lease, so deletes that look like the end of a lease are held for
    /// every resource.
    pub fn leased(self) -> Self {
        Self { leased: true, absence: AbsenceProof::of_copies(), ..self }
    }

    /// What the keys mean.
    pub fn decode(&self) -> &D {
        &self.decode
    }

    /// The next thing to do.
    pub fn poll_effect(&mut self) -> Option<Effect<D::Row>> {
        if self.effects.is_empty() && std::mem::take(&mut self.has_new_claims) {
            self.alarm_claims();
        }
        let next = self.effects.pop_front();
        if next.is_none() {
            // The first list needed room for thousands, and hundreds of clusters would keep it.
            self.effects = VecDeque::new();
        }
        next
    }

    /// When to call [`handle_timeout`](Self::handle_timeout).
    pub fn poll_timeout(&self, now: Instant) -> Option<Instant> {
        let damped = self.damping.as_ref().and_then(FlapDamping::poll_timeout);
        self.hold.poll_timeout().into_iter().chain(self.absence.poll_timeout(now)).chain(damped).min()
    }

    /// How many rows a mass delete has put on hold.
    pub fn held(&self) -> usize {
        self.hold.len()
    }

    /// How many keys are in quarantine.
    pub fn quarantined(&self) -> usize {
        self.quarantine.len()
    }

    /// How many of them claim what is somebody else's.
    pub fn refused_claims(&self) -> usize {
        self.quarantine.count_claims()
    }

    /// The store has violated a limit, or no longer does.
    pub fn handle_violation(&mut self, violation: Option<Violation>) {
        let Some(violation) = violation else { return self.clear_alarm("frozen") };
        let message = frozen(self.decode.cluster(), &self.prefix, violation);
        // The fault is another cluster's, so this process is not degraded.
        self.effects.push_back(Effect::Alarm(Alarm::notice(self.alarm_name("frozen"), message)));
    }

    /// Takes events of the store. `rows` is the table after all effects so far.
    pub fn handle_events(&mut self, now: Instant, events: Vec<Event>, rows: &Snapshot<D::Row>) {
        let mut gone = DeletedRows { by_revision: Some(DeletesByRevision::of(&events)), ..DeletedRows::default() };
        for event in events {
            match &event {
                Event::Created(_) => self.live += 1,
                Event::Deleted { .. } => self.live = self.live.saturating_sub(1),
                _ => {}
            }
            if let Some(event) = self.defer_flapping(now, event, rows, &mut gone) {
                self.handle_event(now, event, rows, &mut gone);
            }
        }
        if !gone.rows.is_empty() {
            self.handle_deleted(now, gone);
        }
    }

    /// Applies changes that were deferred because their keys changed too often.
    pub fn handle_deferred(&mut self, now: Instant, rows: &Snapshot<D::Row>) {
        let Some(damping) = &mut self.damping else { return };
        let was_flapping = damping.is_flapping();
        let due = damping.take_due(now);
        if was_flapping && !damping.is_flapping() {
            self.clear_alarm("flapping");
        }
        if due.is_empty() {
            return;
        }
        let mut gone = DeletedRows::default();
        for event in due {
            self.handle_event(now, event, rows, &mut gone);
        }
        if !gone.rows.is_empty() {
            self.handle_deleted(now, gone);
        }
    }

    /// Returns the event, or keeps it for later if its key changes too often.
    fn defer_flapping(
        &mut self,
        now: Instant,
        event: Event,
        rows: &Snapshot<D::Row>,
        gone: &mut DeletedRows<D::Row>,
    ) -> Option<Event> {
        let Some(damping) = self.damping.as_mut().filter(|_| self.listed) else { return Some(event) };
        let key = match &event {
            Event::Created(kv) | Event::Modified(kv) => &kv.key,
            Event::Deleted { key, .. } => key,
            // What was reported before the end of a list is applied before it.
            _ => {
                for waited in damping.take_all(now) {
                    self.handle_event(now, waited, rows, gone);
                }
                return Some(event);
            }
        };
        let Some(name) = wire::key::name_after(&self.prefix, key).map(str::to_owned) else { return Some(event) };
        let before = damping.is_flapping();
        let admitted = damping.admit(now, &name, event);
        if !before && damping.is_flapping() {
            let message = format!(
                "{}{name} changes more than {FLAP_MAX_CHANGES} times a second: only one change per second is applied",
                self.prefix
            );
            self.alarm("flapping", message);
        }
        admitted
    }

    fn handle_event(&mut self, now: Instant, event: Event, rows: &Snapshot<D::Row>, gone: &mut DeletedRows<D::Row>) {
        match event {
            Event::Created(kv) | Event::Modified(kv) => self.handle_put(&kv, &mut gone.rows),
            Event::Deleted { key, revision } => {
                let Some(name) = wire::key::name_after(&self.prefix, &key) else { return };
                self.unquarantine(name);
                let was_announced = self.announced.remove(name);
                if let Some(key) = self.decode.row_key(name) {
                    if was_announced || self.is_deliberate(revision, gone.by_revision.as_ref()) {
                        self.effects.push_back(Effect::Delete(key));
                        return;
                    }
                    let row = rows.get(&key).filter(|row| self.decode.owns(row)).cloned();
                    let held = match D::DELETE_HOLD {
                        DeleteHold::MassOnly if !self.leased => false,
                        DeleteHold::MassOnly | DeleteHold::SameRevision => {
                            gone.by_revision.as_ref().is_some_and(|deletes| deletes.is_lease_end(revision))
                        }
                        DeleteHold::Every => true,
                    };
                    if held {
                        gone.suspicious.insert(key.clone());
                    }
                    gone.rows.insert(key, row);
                }
            }
            Event::ListDone => {
                self.listed = true;
                let keep = match D::REFUSAL_WITHDRAWS {
                    true => BTreeSet::new(),
                    false => self.quarantine.names().filter_map(|name| self.decode.row_key(name)).collect(),
                };
                self.effects.push_back(Effect::Done { keep });
            }
            Event::StoreUnknown => {
                self.absence.handle_unknown(now);
                let message = format!(
                    "the store was restored or replaced: entries of {} that it lacks are kept until it is clear that \
                     they were deleted",
                    self.prefix
                );
                self.alarm(STORE_UNKNOWN, message);
            }
            Event::Relisted { unproven } => {
                if self.absence.handle_relisted(now, unproven) {
                    // The keys of held rows are missing too: they left the former store, and their writers may live.
                    if self.hold.len() == 0 {
                        self.effects.push_back(Effect::Proven);
                    }
                    self.clear_alarm(STORE_UNKNOWN);
                }
            }
        }
    }

    /// Whether somebody deleted this key on purpose, so that holding its row would gain nothing. The sign is a revision with no
    /// other delete: the end of a lease deletes all its keys at one revision. It says nothing in a mirror, which deletes keys one
    /// by one also when it lost them, and nothing of a node, whose lease may have no other key under this prefix.
    fn is_deliberate(&self, revision: Revision, by_revision: Option<&DeletesByRevision>) -> bool {
        !self.leased
            && D::DELETE_HOLD != DeleteHold::Every
            && by_revision.is_some_and(|deletes| deletes.is_alone(revision))
    }

    /// Deletes held rows whose time is over, and decides about keys that an unknown store lacks.
    pub fn handle_timeout(&mut self, now: Instant, evidence: &Evidence) {
        let due = self.hold.take_due(now);
        if !due.is_empty() {
            tracing::warn!(
                prefix = self.prefix,
                rows = due.len(),
                "held rows are deleted: their keys did not come back"
            );
            self.effects.extend(due.into_iter().map(Effect::Delete));
            if self.hold.len() == 0 {
                self.clear_alarm("mass-delete");
            }
        }
        match self.absence.decide(now, evidence) {
            None => {}
            Some(Decision::Relist) => self.effects.push_back(Effect::Relist),
            Some(Decision::Accept) => {
                self.effects.push_back(Effect::AcceptAbsence);
                self.effects.push_back(Effect::Proven);
                self.clear_alarm(STORE_UNKNOWN);
            }
        }
    }

    /// Whether the row of this key is known to be gone. The delete that must follow is not held.
    pub(crate) fn expect_delete_if(&mut self, key: &[u8], is_gone: impl FnOnce(&<D::Row as Row>::Key) -> bool) -> bool {
        let name = wire::key::name_after(&self.prefix, key);
        let name = name.filter(|name| self.decode.row_key(name).is_some_and(|row| is_gone(&row)));
        self.announced.extend(name.map(str::to_owned));
        name.is_some()
    }

    /// Whether the last value of this key said that it is about to be deleted.
    pub(crate) fn is_delete_announced(&self, key: &[u8]) -> bool {
        wire::key::name_after(&self.prefix, key).is_some_and(|name| self.announced.contains(name))
    }

    /// Deletes a row of which the store has never told.
    pub(crate) fn delete(&mut self, key: <D::Row as Row>::Key) {
        self.effects.push_back(Effect::Delete(key));
    }

    /// How many keys an unknown store lacks; `None` when the store is known.
    pub fn unproven(&self) -> Option<usize> {
        self.absence.unproven()
    }

    fn handle_put(&mut self, kv: &KeyValue, gone: &mut BTreeMap<<D::Row as Row>::Key, Option<RowRef<D::Row>>>) {
        let Some((key, name)) = self.split(kv) else {
            let key = String::from_utf8_lossy(&kv.key).into_owned();
            let error = BrokenRule::NotUtf8.of(&key);
            return self.reject_invalid(&key, &key, error);
        };
        match D::announces_delete(&kv.value) {
            true => self.announced.insert(name.to_owned()),
            false => self.announced.remove(name),
        };
        // Usually nothing was deleted recently, and the lookup can be skipped.
        if !(gone.is_empty() && self.hold.is_idle())
            && let Some(row_key) = self.decode.row_key(name)
        {
            gone.remove(&row_key);
            let held = self.hold.len();
            self.hold.handle_put(&row_key);
            if held > 0 && self.hold.len() == 0 {
                self.clear_alarm("mass-delete");
            }
        }
        match self.decode.decode(key, name, kv) {
            Ok(Decoded::Row(row)) => match self.decode.admit(row) {
                Ok((row, None)) => {
                    self.unquarantine(name);
                    self.effects.push_back(Effect::Upsert(row));
                }
                Ok((row, Some(why))) => {
                    self.reject_claim(name, why, Kept::Key(kv.clone()));
                    self.effects.push_back(Effect::Upsert(row));
                }
                Err(why) => {
                    self.reject_claim(name, why, Kept::Key(kv.clone()));
                    if D::REFUSAL_WITHDRAWS {
                        self.effects.extend(self.decode.row_key(name).map(Effect::Delete));
                    }
                }
            },
            Ok(Decoded::Absent) => {
                self.unquarantine(name);
                self.effects.extend(self.decode.row_key(name).map(Effect::Delete));
            }
            Err(error) => {
                self.reject_invalid(key, name, error);
                if D::REFUSAL_WITHDRAWS {
                    self.effects.extend(self.decode.row_key(name).map(Effect::Delete));
                }
            }
        }
    }

    fn handle_deleted(&mut self, now: Instant, gone: DeletedRows<D::Row>) {
        let DeletedRows { rows: gone, mut suspicious, .. } = gone;
        let before = self.hold.len();
        // A key that was put again after its delete is not gone.
        suspicious.retain(|key| gone.contains_key(key));
        let decision = self.hold.handle_deleted(now, gone, &suspicious, self.live);
        self.effects.extend(decision.delete.into_iter().map(Effect::Delete));
        self.effects.extend(decision.restore.into_iter().map(Effect::Upsert));
        if self.hold.len() > before {
            let message = format!(
                "{} keys under {} disappeared as if a lease had ended; their rows stay in use for {} s",
                self.hold.len(),
                self.prefix,
                HOLD.as_secs()
            );
            self.alarm("mass-delete", message);
        }
    }

    fn split<'k>(&self, kv: &'k KeyValue) -> Option<(&'k str, &'k str)> {
        let key = std::str::from_utf8(&kv.key).ok()?;
        key.strip_prefix(self.prefix.as_str()).map(|name| (key, name))
    }

    fn alarm(&mut self, what: &str, message: String) {
        let name = self.alarm_name(what);
        self.effects.push_back(Effect::Alarm(Alarm::new(name, printable(&message))));
    }

    fn clear_alarm(&mut self, what: &str) {
        let name = self.alarm_name(what);
        self.effects.push_back(Effect::ClearAlarm(name));
    }

    fn alarm_name(&self, what: &str) -> Arc<str> {
        alarm_name::<D>(self.decode.cluster(), what)
    }
}

fn alarm_name<D: Decode>(cluster: &ClusterName, what: &str) -> Arc<str> {
    format!("kvstore/{cluster}/{}/{what}", D::RESOURCE).into()
}

/// The name of the alarm that lasts while a restored or replaced store lacks rows of this kind.
pub fn store_unknown_alarm<D: Decode>(cluster: &ClusterName) -> Arc<str> {
    alarm_name::<D>(cluster, STORE_UNKNOWN)
}

/// The message of an alarm about a prefix of another cluster that is not followed.
pub fn frozen(cluster: &ClusterName, prefix: &str, violation: Violation) -> String {
    let (effect, remedy) = match violation {
        Violation::Changes(_) => ("is read with pauses", "; --clustermesh-limits raises the limit"),
        Violation::Keys(_) | Violation::Bytes(_) => ("is frozen", "; --clustermesh-limits raises the limit"),
        _ => ("is frozen", ""),
    };
    format!("{prefix} of cluster {cluster} {effect}: {violation}. What was read stays in use{remedy}")
}
