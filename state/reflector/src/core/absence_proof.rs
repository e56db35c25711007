//! Decides when keys that are missing from a restored or replaced store may be deleted.
//!
//! That is when every writer had time to write its keys again: either all known nodes are back and several lists of the prefix
//! in a row lacked equally many keys, or the operator's heartbeats came in time for as long as a lease lives. Other changes do
//! not count, because a large cluster is never without them. For the operator's keys, a heartbeat must have come besides the nodes.

use std::time::{Duration, Instant};

use crate::Evidence;

/// Pause between two lists that are compared.
const RELIST: Duration = Duration::from_secs(10);

/// The import of the nodes may notice a changed store this much earlier than the import of another prefix.
const NOTICE: Duration = Duration::from_secs(60);

/// How many equal lists in a row count as proof: for a cluster's own store, and for one that holds copies, where it takes half a
/// minute.
const LISTS: (u32, u32) = (2, 4);

/// Collects the proof for one prefix.
#[derive(Debug, Default)]
pub struct AbsenceProof {
    unknown: Option<Unknown>,
    writers: Writers,
}

/// Who writes the keys of a prefix.
#[derive(Debug, Default, PartialEq, Eq)]
enum Writers {
    #[default]
    Agents,
    Operator,
    /// One process, for all prefixes of its store.
    Copier,
}

#[derive(Debug)]
struct Unknown {
    since: Instant,
    /// How many of our rows the store lacks; 0 before it was listed.
    unproven: usize,
    equal_lists: u32,
    next_list: Option<Instant>,
}

/// What to do about missing keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decision {
    /// List once more, to compare.
    Relist,
    /// The missing keys are deleted.
    Accept,
}

// === impl AbsenceProof ===

impl AbsenceProof {
    /// For a store that holds copies. One process writes all of them, so nodes that are back prove nothing about other keys.
    pub fn of_copies() -> Self {
        Self { unknown: None, writers: Writers::Copier }
    }

    /// For keys that the operator writes into its cluster's store.
    pub fn of_operator() -> Self {
        Self { unknown: None, writers: Writers::Operator }
    }

    /// The store may have been restored or replaced.
    pub fn handle_unknown(&mut self, now: Instant) {
        let unknown = Unknown { since: now, unproven: 0, equal_lists: 0, next_list: None };
        self.unknown = Some(unknown);
    }

    /// The prefix was listed. True when no key is missing, so that nothing is left to prove.
    pub fn handle_relisted(&mut self, now: Instant, unproven: usize) -> bool {
        let Some(unknown) = &mut self.unknown else { return unproven == 0 };
        if unproven == 0 {
            self.unknown = None;
            return true;
        }
        unknown.equal_lists = if unknown.unproven == unproven { unknown.equal_lists + 1 } else { 1 };
        unknown.unproven = unproven;
        unknown.next_list = Some(now + RELIST);
        false
    }

    /// What to do about the missing keys now.
    pub fn decide(&mut self, now: Instant, evidence: &Evidence) -> Option<Decision> {
        let enough = if self.writers == Writers::Copier { LISTS.1 } else { LISTS.0 };
        let unknown = self.unknown.as_mut()?;
        // Not listed yet, or a list is under way.
        let next_list = unknown.next_list?;
        let fresh = evidence.fresh_since.map(|since| since.max(unknown.since) + evidence.lease_ttl);
        if fresh.is_some_and(|at| at <= now) {
            self.unknown = None;
            return Some(Decision::Accept);
        }
        let nodes_back = evidence.nodes_back.is_some_and(|at| at + NOTICE >= unknown.since);
        // The first list of a restored store has an old heartbeat.
        let has_heartbeat = evidence.last_heartbeat.is_some_and(|at| at >= unknown.since + RELIST);
        let writers_back = nodes_back && (has_heartbeat || self.writers != Writers::Operator);
        if writers_back && unknown.equal_lists >= enough {
            self.unknown = None;
            return Some(Decision::Accept);
        }
        if !writers_back {
            // Lists from before the writers were back prove nothing. Watches show when they are.
            unknown.equal_lists = 0;
            return None;
        }
        if next_list > now {
            return None;
        }
        unknown.next_list = None;
        Some(Decision::Relist)
    }

    /// When to decide again if no event comes: heartbeats count by their age.
    pub fn poll_timeout(&self, now: Instant) -> Option<Instant> {
        self.unknown.as_ref().map(|_| now + Duration::from_secs(1))
    }

    /// How many keys an unknown store lacks; `None` when the store is known.
    pub fn unproven(&self) -> Option<usize> {
        self.unknown.as_ref().map(|unknown| unknown.unproven)
    }
}
