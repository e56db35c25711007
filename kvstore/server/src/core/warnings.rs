//! What is wrong although this member serves: it does not hear a member that the others hear, a second store works, or its backups fail.
//!
//! These are among the errors of its status. A member that nobody hears is not, since etcd's clients take any error for a fault of the
//! member that reports it.

use std::{collections::BTreeMap, time::Instant};

use super::{Core, Halt};

/// Ticks after which a second store that is no longer heard of is forgotten.
const FORGET_AFTER: u64 = 150;

/// A store with a leader at the address of a member from before a recovery.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SecondStore {
    pub(crate) cluster: u64,
    /// It comes from a later recovery than this one.
    pub(crate) is_later: bool,
}

#[derive(Default)]
pub(super) struct Warnings {
    /// Since when others hear these members, and this one does not.
    unheard_since: BTreeMap<u64, Instant>,
    /// Those for which this has lasted longer than a start or a stop takes to get around.
    unheard: Vec<u64>,
    /// By a member's URL or name, with the tick at which each was last heard of.
    second_stores: BTreeMap<String, (SecondStore, u64)>,
    /// Why the last scheduled snapshot was not saved.
    backup_failure: Option<String>,
}

impl Warnings {
    pub(super) fn second_clusters(&self) -> impl Iterator<Item = u64> + '_ {
        self.second_stores.values().map(|(store, _)| store.cluster)
    }
}

impl Core {
    /// The only member gives way to a later recovery. One of several would leave the others to go on, and none to tell of it.
    pub(crate) fn handle_second_store(&mut self, url: &str, second: Option<SecondStore>) {
        let Some(second @ SecondStore { cluster, is_later }) = second else {
            self.warnings.second_stores.remove(url);
            return;
        };
        if is_later && self.state.members.is_alone() {
            self.stopped.get_or_insert_with(|| Halt::RecoveredAgain { url: url.to_owned(), cluster });
        }
        self.warnings.second_stores.insert(url.to_owned(), (second, self.ticks));
    }

    /// A cluster with a leader has a member at this one's address. An emptied founder would go on beside it as a store of its own.
    pub(crate) fn handle_call_as_member(&mut self, member: u64, cluster: u64) {
        let is_stranger = cluster != self.state.cluster && !self.state.former_clusters.contains(&cluster);
        if is_stranger && self.has_always_been_alone() {
            self.stopped.get_or_insert(Halt::InPlaceOfMember { member, cluster });
        }
    }

    pub(crate) fn note_backup(&mut self, failure: Option<String>) {
        self.warnings.backup_failure = failure;
    }

    pub(super) fn update_warnings(&mut self, now: Instant) {
        self.warnings.second_stores.retain(|_, (_, heard)| self.ticks <= *heard + FORGET_AFTER);
        let is_unheard = |id: &u64| !self.is_active(now, *id) && self.is_heard_by_another(now, *id);
        let since = |id| (id, self.warnings.unheard_since.get(&id).copied().unwrap_or(now));
        let unheard_since: BTreeMap<_, _> = self.others().filter(is_unheard).map(since).collect();
        let lasting = unheard_since.iter().filter(|(_, since)| now > **since + 2 * self.options.election());
        self.warnings.unheard = lasting.map(|(id, _)| *id).collect();
        self.warnings.unheard_since = unheard_since;
    }

    pub(super) fn warnings(&self) -> impl Iterator<Item = String> + '_ {
        let unheard = self.warnings.unheard.iter().filter_map(|id| self.state.members.get(*id));
        // One without a name has not finished its first start.
        let unheard = unheard.filter(|member| !member.name.is_empty());
        let unheard =
            unheard.map(|member| format!("it is not reached by member {}, which reaches others", member.name));
        // One place for each store is enough.
        let stores: BTreeMap<_, _> =
            self.warnings.second_stores.iter().map(|(at, (store, _))| (store.cluster, at)).collect();
        let stores =
            stores.into_iter().map(|(cluster, at)| format!("it has found a second store, {cluster:x}, at {at}"));
        let backup = self.warnings.backup_failure.iter().map(|why| format!("it cannot save its backups: {why}"));
        unheard.chain(stores).chain(backup)
    }
}
