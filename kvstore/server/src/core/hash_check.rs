//! Members compare hashes of their keys, leases and users, and the leader raises CORRUPT for one that differs or gives none.
//!
//! The leader appends an entry from time to time. Each member hashes its state as of that entry, and pings carry the result.

use std::{collections::BTreeMap, time::Instant};

use super::{Core, Job, entry::Kind, hash::HashJob, message::StateHash, state::CORRUPT};

/// A member may miss a hash by a restart or a snapshot. One that misses so many in a row, for so many elections, applies nothing.
const MOST_MISSED: u32 = 3;
const MISSED_ELECTIONS: u32 = 60;
/// Whom the alarm names while no majority has the same hash, as in etcd.
const NOBODY: u64 = 0;

#[derive(Default)]
pub(super) struct HashCheck {
    pub(super) own: StateHash,
    due_at: Option<Instant>,
    /// The log index of the last entry that asked for a hash, and of the last comparison that raised an alarm.
    asked: u64,
    alarmed: u64,
    /// Members that had the last entries which asked for a hash, and gave none.
    missed: BTreeMap<u64, Missed>,
}

#[derive(Clone, Copy)]
struct Missed {
    count: u32,
    since: Instant,
}

impl Core {
    /// The entry was applied.
    pub(super) fn begin_hash(&mut self) {
        let mut seed = self.state.auth.hash(0);
        for (id, ttl_secs) in self.state.leases.rows() {
            seed = crc32c::crc32c_append(crc32c::crc32c_append(seed, &id.to_le_bytes()), &ttl_secs.to_le_bytes());
        }
        let revision = self.state.store.revision();
        let seed = crc32c::crc32c_append(seed, &revision.to_le_bytes());
        self.hash_check.asked = self.state.applied;
        self.jobs.retain(|queued| !matches!(queued.job, Job::Compare { .. }));
        let job = Job::Compare { index: self.state.applied, seed, job: HashJob::new(&self.state, revision) };
        self.enqueue_job(None, job);
    }

    /// On the leader, at each tick.
    pub(super) fn compare_hashes(&mut self, now: Instant) {
        if !self.consensus.is_leader() || self.state.members.is_alone() {
            self.hash_check.missed.clear();
            return;
        }
        let check = &mut self.hash_check;
        if *check.due_at.get_or_insert(now + self.options.hash_every) <= now {
            check.due_at = None;
            self.count_missed_hashes(now);
            // One entry after the last request would be that request alone: nothing has changed.
            if self.state.applied > self.hash_check.asked || !self.hash_check.missed.is_empty() {
                self.append_own(Kind::Hash, 0, bytes::Bytes::new());
            }
        }
        let own = self.hash_check.own;
        if own.index <= self.hash_check.alarmed {
            return;
        }
        let hashes = self.peers.rows.iter().map(|(id, peer)| (*id, peer.hash)).chain([(self.state.member, own)]);
        let hashes: Vec<_> = hashes.filter(|(_, it)| (it.index, it.compacted) == (own.index, own.compacted)).collect();
        let count = |hash: StateHash| hashes.iter().filter(|(_, other)| *other == hash).count();
        let is_awaited =
            |(id, peer): (&u64, &super::peers::Peer)| self.is_active(now, *id) && peer.hash.index < own.index;
        if count(own) == hashes.len() || self.peers.rows.iter().any(is_awaited) {
            return;
        }
        let wrong: Vec<u64> = match hashes.iter().find(|(_, hash)| count(*hash) > hashes.len() / 2) {
            Some((_, right)) => hashes.iter().filter(|(_, hash)| hash != right).map(|(id, _)| *id).collect(),
            None => vec![NOBODY],
        };
        self.hash_check.alarmed = own.index;
        for member in &wrong {
            self.submit_alarm(now, (CORRUPT, *member), true, false);
        }
        // It would outlive the removal of those that are named now.
        if wrong != [NOBODY] && self.state.alarms.contains(&(CORRUPT, NOBODY)) {
            self.submit_alarm(now, (CORRUPT, NOBODY), false, false);
        }
    }

    /// Before the next hash is asked for.
    fn count_missed_hashes(&mut self, now: Instant) {
        let asked = self.hash_check.own.index;
        let has_entry = |id: u64| self.consensus.follower(id).is_some_and(|follower| follower.matched >= asked);
        let silent = self.peers.rows.iter().filter(|(id, peer)| {
            peer.hash.index < asked && asked == self.hash_check.asked && has_entry(**id) && self.is_active(now, **id)
        });
        let counted = silent.map(|(id, _)| {
            let before = self.hash_check.missed.get(id).copied().unwrap_or(Missed { count: 0, since: now });
            (*id, Missed { count: before.count + 1, ..before })
        });
        self.hash_check.missed = counted.collect();
        for (member, missed) in self.hash_check.missed.clone() {
            let is_long = now >= missed.since + MISSED_ELECTIONS * self.options.election();
            if missed.count >= MOST_MISSED && is_long && !self.state.alarms.contains(&(CORRUPT, member)) {
                self.submit_alarm(now, (CORRUPT, member), true, false);
            }
        }
    }
}
