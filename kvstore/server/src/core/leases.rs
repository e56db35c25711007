//! Leases: their keys, and when each expires.
//!
//! Grants, attachments and revocations are in the log. Only the leader counts time, by a clock that skips pauses of the
//! process, so a lease lives at least as long as its TTL.
//!
//! A new leader, also after a restart, must not end a lease early, and should not start it over either: a dead client's
//! keys would stay for as long as elections keep coming. So the leader notes in the log how much time is left of a lease
//! that has not been renewed for a while, and its successor goes on from there. Renewing such a lease removes the note,
//! and is answered only after that.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, BinaryHeap},
    time::{Duration, Instant},
};

use super::store::{Change, KeyId};

/// The shortest TTL. It must exceed an election; etcd computes the same value from its default timeouts.
pub(crate) const MIN_TTL_SECS: i64 = 2;
/// etcd's limit.
pub(crate) const MAX_TTL_SECS: i64 = 9_000_000_000;
/// Keys deleted by one expiry entry, at most, unless a single lease has more. Bounds the time to apply it.
const KEYS_AN_EXPIRY: usize = 1_000;
const LEASES_AN_EXPIRY: usize = 100;
/// A remaining time is noted when it has fallen by this much, or by a thirtieth of a longer lease. For a short lease it is
/// half of the TTL, which clients that renew at a third never reach.
const NOTE_STEP_SECS: i64 = 30;
/// Remaining times in one entry.
const NOTES_AN_ENTRY: usize = 10_000;
/// A hundred years: an `Instant` cannot hold etcd's largest TTL.
const MAX_TTL: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

/// Accounted bytes per lease: its row and expiry time, in containers that may be half full, and one node for its keys.
const COST: usize = 2 * (size_of::<(i64, Lease)>() + size_of::<Reverse<(Instant, i64)>>()) + 64;

#[derive(Debug)]
struct Lease {
    ttl_secs: i64,
    /// The log index of the grant. A client may use an ID again.
    granted_at: u64,
    /// The remaining time in the log; 0 if there is none.
    noted_secs: i64,
    /// Notes and removals of notes that were proposed and are not applied yet.
    proposed_notes: u32,
    expires_at: Instant,
    keys: BTreeSet<KeyId>,
    /// Its expiry was proposed and is not applied yet.
    expiring: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Leases {
    rows: BTreeMap<i64, Lease>,
    /// When to check each lease next: at its expiry or earlier.
    due: BinaryHeap<Reverse<(Instant, i64)>>,
    /// This member does not lead, and `due` is empty.
    is_paused: bool,
}

/// The replicated part of a lease.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct LeaseRow {
    #[prost(int64, tag = "1")]
    pub(crate) id: i64,
    #[prost(int64, tag = "2")]
    pub(crate) ttl_secs: i64,
    #[prost(int64, tag = "3")]
    pub(crate) noted_secs: i64,
    #[prost(uint64, tag = "4")]
    pub(crate) granted_at: u64,
}

/// TTL of a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LeaseStatus {
    pub(crate) granted_secs: i64,
    pub(crate) left_secs: i64,
}

// === impl Leases ===

impl Leases {
    pub(crate) fn grant(&mut self, now: Instant, id: i64, ttl_secs: i64) {
        self.insert(now, LeaseRow { id, ttl_secs, ..LeaseRow::default() });
    }

    pub(crate) fn insert(&mut self, now: Instant, LeaseRow { id, ttl_secs, noted_secs, granted_at }: LeaseRow) {
        let (expires_at, keys) = (now + ttl(ttl_secs), BTreeSet::new());
        let lease = Lease { ttl_secs, granted_at, noted_secs, proposed_notes: 0, expires_at, keys, expiring: false };
        self.rows.insert(id, lease);
        if !self.is_paused {
            self.due.push(Reverse((expires_at, id)));
        }
    }

    pub(crate) fn pause(&mut self) {
        self.is_paused = true;
        self.due.clear();
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.is_paused
    }

    /// Starts to count, from the times in the log.
    pub(crate) fn resume(&mut self, now: Instant) {
        self.is_paused = false;
        for lease in self.rows.values_mut() {
            (lease.expires_at, lease.expiring, lease.proposed_notes) = (now + ttl(lease.logged_secs()), false, 0);
        }
        self.due = self.rows.iter().map(|(id, lease)| Reverse((lease.expires_at, *id))).collect();
    }

    /// Adds time in which clients could not renew.
    pub(crate) fn extend(&mut self, now: Instant, by: Duration) {
        for lease in self.rows.values_mut() {
            lease.expires_at = (lease.expires_at + by).min(now + ttl(lease.ttl_secs));
        }
    }

    /// IDs and remaining seconds that should be noted now. The caller must propose them.
    pub(crate) fn notes_due(&mut self, now: Instant) -> Vec<(i64, i64)> {
        let due = self.rows.iter_mut().filter_map(|(id, lease)| {
            let left_secs = lease.expires_at.saturating_duration_since(now).as_secs() as i64 + 1;
            let step = NOTE_STEP_SECS.max(lease.ttl_secs / 30).min((lease.ttl_secs + 1) / 2);
            let is_due = lease.logged_secs() - left_secs >= step && lease.proposed_notes == 0 && !lease.expiring;
            lease.proposed_notes += u32::from(is_due);
            is_due.then_some((*id, left_secs))
        });
        due.take(NOTES_AN_ENTRY).collect()
    }

    /// Whether the log may have a note for a lease that was just renewed. If so, the caller must propose a note of 0.
    pub(crate) fn must_remove_note(&mut self, id: i64) -> bool {
        let lease = self.rows.get_mut(&id).filter(|lease| lease.noted_secs > 0 || lease.proposed_notes > 0);
        lease.map(|lease| lease.proposed_notes += 1).is_some()
    }

    /// Applies a note that was made at the log index `measured_at`.
    pub(crate) fn note(&mut self, id: i64, left_secs: i64, measured_at: u64) {
        if let Some(lease) = self.rows.get_mut(&id).filter(|lease| lease.granted_at <= measured_at) {
            lease.noted_secs = left_secs;
            lease.proposed_notes = lease.proposed_notes.saturating_sub(1);
        }
    }

    pub(crate) fn has(&self, id: i64) -> bool {
        self.rows.contains_key(&id)
    }

    /// Renews a lease and returns its TTL; `None` if the lease does not exist or is expiring.
    pub(crate) fn keep_alive(&mut self, now: Instant, id: i64) -> Option<i64> {
        let lease = self.rows.get_mut(&id).filter(|lease| !lease.expiring)?;
        lease.expires_at = now + ttl(lease.ttl_secs);
        Some(lease.ttl_secs)
    }

    pub(crate) fn status(&self, now: Instant, id: i64) -> Option<LeaseStatus> {
        let lease = self.rows.get(&id)?;
        let left_secs = lease.expires_at.saturating_duration_since(now).as_secs() as i64;
        Some(LeaseStatus { granted_secs: lease.ttl_secs, left_secs })
    }

    /// Lease IDs, sorted by expiry.
    pub(crate) fn ids(&self) -> Vec<i64> {
        let mut ids: Vec<(Instant, i64)> = self.rows.iter().map(|(id, lease)| (lease.expires_at, *id)).collect();
        ids.sort_unstable();
        ids.into_iter().map(|(_, id)| id).collect()
    }

    pub(crate) fn count(&self) -> usize {
        self.rows.len()
    }

    /// IDs and granted TTLs in seconds.
    pub(crate) fn rows(&self) -> impl Iterator<Item = (i64, i64)> + '_ {
        self.rows.iter().map(|(id, lease)| (*id, lease.ttl_secs))
    }

    pub(crate) fn replicated(&self) -> impl Iterator<Item = LeaseRow> + '_ {
        self.rows.iter().map(|(&id, &Lease { ttl_secs, noted_secs, granted_at, .. })| LeaseRow {
            id,
            ttl_secs,
            noted_secs,
            granted_at,
        })
    }

    /// Accounted bytes.
    pub(crate) fn size(&self) -> u64 {
        (self.rows.len() * COST) as u64
    }

    pub(crate) fn keys(&self, id: i64) -> impl Iterator<Item = KeyId> + '_ {
        self.rows.get(&id).into_iter().flat_map(|lease| lease.keys.iter().copied())
    }

    /// Removes a lease and returns its keys, which the caller must delete.
    pub(crate) fn revoke(&mut self, id: i64) -> Option<BTreeSet<KeyId>> {
        self.rows.remove(&id).map(|lease| lease.keys)
    }

    pub(crate) fn apply_change(&mut self, change: &Change) {
        if change.lease_before == change.lease_after {
            return;
        }
        if let Some(lease) = self.rows.get_mut(&change.lease_before) {
            lease.keys.remove(&change.key);
        }
        self.attach(change.lease_after, change.key);
    }

    pub(crate) fn attach(&mut self, id: i64, key: KeyId) {
        if let Some(lease) = self.rows.get_mut(&id) {
            lease.keys.insert(key);
        }
    }

    /// Expired leases, a limited number per call. Each is returned once in a term.
    pub(crate) fn expired(&mut self, now: Instant) -> Vec<i64> {
        let (mut expired, mut keys) = (Vec::new(), 0);
        while let Some(Reverse((at, id))) = self.due.peek().copied() {
            if at > now || expired.len() == LEASES_AN_EXPIRY {
                break;
            }
            if let Some(lease) = self.rows.get_mut(&id) {
                if lease.expires_at > now {
                    self.due.pop();
                    self.due.push(Reverse((lease.expires_at, id)));
                    continue;
                }
                if !expired.is_empty() && keys + lease.keys.len() > KEYS_AN_EXPIRY {
                    break;
                }
                if !lease.expiring {
                    keys += lease.keys.len();
                    lease.expiring = true;
                    expired.push(id);
                }
            }
            self.due.pop();
        }
        expired
    }
}

// === impl Lease ===

impl Lease {
    /// The time that a new leader would give it.
    fn logged_secs(&self) -> i64 {
        if self.noted_secs > 0 { self.noted_secs } else { self.ttl_secs }
    }
}

fn ttl(ttl_secs: i64) -> Duration {
    Duration::from_secs(ttl_secs.max(0) as u64).min(MAX_TTL)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_lease_that_is_kept_alive_does_not_end() {
        let (mut leases, start) = (Leases::default(), Instant::now());
        leases.grant(start, 1, 5);
        leases.grant(start, 2, 5);
        assert_eq!(leases.keep_alive(start + 4 * SECOND, 1), Some(5));
        assert_eq!(leases.expired(start + 5 * SECOND), [2]);
        assert_eq!(leases.keep_alive(start + 5 * SECOND, 2), None, "its end is on its way");
        assert_eq!(leases.expired(start + 8 * SECOND), [0; 0]);
        assert_eq!(leases.expired(start + 9 * SECOND), [1]);
    }

    #[test]
    fn many_ends_come_in_bounded_parts_and_are_complete() {
        let (mut leases, start) = (Leases::default(), Instant::now());
        (1..=1_000).for_each(|id| leases.grant(start, id, 2));
        let mut seen = Vec::new();
        while seen.len() < 1_000 {
            let part = leases.expired(start + 2 * SECOND);
            assert!(!part.is_empty() && part.len() <= LEASES_AN_EXPIRY);
            seen.extend(part);
        }
        seen.sort_unstable();
        assert_eq!(seen, (1..=1_000).collect::<Vec<_>>());
    }

    #[test]
    fn an_expiry_that_was_lost_with_the_term_is_tried_again() {
        let (mut leases, start) = (Leases::default(), Instant::now());
        leases.grant(start, 7, 2);
        assert_eq!(leases.expired(start + 3 * SECOND), [7]);
        assert_eq!(leases.expired(start + 3 * SECOND), [0; 0]);
        leases.resume(start + 3 * SECOND);
        assert_eq!(leases.expired(start + 5 * SECOND), [7]);
    }

    #[test]
    fn the_longest_lease_does_not_overflow_the_clock() {
        let (mut leases, start) = (Leases::default(), Instant::now());
        leases.grant(start, 1, MAX_TTL_SECS);
        assert_eq!(leases.expired(start + SECOND), [0; 0]);
    }
}
