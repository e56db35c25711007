//! Stops a store that should not run, on the word of another one that it cannot hear at a peer port.
//!
//! A store that has never had other members does not listen for any. So root carries the word, at the port for clients: it takes a
//! [`Statement`] from one member and gives it to another. These messages are a wire format between releases.

use std::time::Instant;

use prost::Message;

use super::{Core, Halt, SecondStore, history::Tip, members::Member};

/// Removed members that a statement names, at most.
const MAX_REMOVED: usize = 64;

/// Both the request and the answer.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Statement {
    /// `None` in a request that only asks, and from a member that stops.
    #[prost(message, optional, tag = "1")]
    pub(crate) witness: Option<Witness>,
    /// In an answer: the peer URLs of the machines that should hear it.
    #[prost(string, repeated, tag = "2")]
    pub(crate) peer_urls: Vec<String>,
}

/// What a member knows of its store.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Witness {
    #[prost(uint64, tag = "1")]
    cluster: u64,
    #[prost(uint64, tag = "2")]
    member: u64,
    #[prost(string, tag = "3")]
    name: String,
    /// The other members of its store.
    #[prost(uint64, repeated, tag = "4")]
    others: Vec<u64>,
    /// The clusters whose place its store has taken.
    #[prost(uint64, repeated, tag = "5")]
    replaces: Vec<u64>,
    #[prost(message, required, tag = "6")]
    tip: Tip,
    /// The clusters that it has found, and beside which it goes on.
    #[prost(uint64, repeated, tag = "7")]
    second_stores: Vec<u64>,
    #[prost(string, repeated, tag = "8")]
    client_urls: Vec<String>,
    /// The members that its store has removed last. Their images may elect a leader among themselves.
    #[prost(uint64, repeated, tag = "9")]
    removed: Vec<u64>,
    /// The members that it does not hear, if its store works without them.
    #[prost(message, repeated, tag = "10")]
    missed: Vec<Member>,
}

impl Core {
    /// What this member knows, for the members that it does not hear.
    pub(super) fn statement(&self, now: Instant) -> Statement {
        // One that stops cannot tell the others why, so the caller must.
        let is_untold = |id: &u64| self.stopped.is_some() || !self.is_active(now, *id);
        let untold: Vec<&Member> =
            self.others().filter(is_untold).filter_map(|id| self.state.members.get(id)).collect();
        let witness = Witness {
            cluster: self.state.cluster,
            member: self.state.member,
            name: self.options.own.name.clone(),
            others: self.others().collect(),
            replaces: self.state.former_clusters.clone(),
            tip: self.tip(),
            second_stores: self.warnings.second_clusters().collect(),
            client_urls: self.options.own.client_urls.clone(),
            removed: self.state.members.removed.iter().rev().take(MAX_REMOVED).copied().collect(),
            missed: untold.iter().copied().filter(|_| self.leader() != 0).cloned().collect(),
        };
        Statement {
            witness: self.stopped.is_none().then_some(witness),
            peer_urls: untold.iter().flat_map(|member| member.peer_urls.clone()).collect(),
        }
    }

    pub(super) fn hear(&mut self, witness: &Witness) {
        let (cluster, member) = (self.state.cluster, self.state.member);
        if witness.cluster == cluster {
            if witness.member == member || self.has_removed(witness.member) {
                return;
            }
            if self.has_always_been_alone() {
                self.stopped.get_or_insert(Halt::ForgottenMembers { member, witness: witness.member });
            }
            self.check_only_voter(witness.member, &witness.tip);
            if witness.removed.contains(&member) {
                self.stopped.get_or_insert(Halt::Removed);
            }
            return;
        }
        if witness.replaces.contains(&cluster) && !self.may_have_removed(witness) {
            self.stopped.get_or_insert(Halt::Replaced { at: member, cluster: witness.cluster });
            return;
        }
        // Files from before there were other members, with an empty disk. A recovered store was meant to run.
        let is_here = |row: &&Member| row.client_urls.iter().any(|url| self.options.own.client_urls.contains(url));
        if let Some(row) = witness.missed.iter().find(is_here).filter(|_| self.state.former_clusters.is_empty()) {
            self.handle_call_as_member(row.id, witness.cluster);
        }
        let stops_on_the_answer =
            self.state.former_clusters.contains(&witness.cluster) && !witness.second_stores.contains(&cluster);
        if !stops_on_the_answer {
            let place = witness.client_urls.first().unwrap_or(&witness.name);
            self.handle_second_store(place, Some(SecondStore { cluster: witness.cluster, is_later: false }));
        }
    }

    /// A removed member's data may be months old. Its recovery holds only once other servers have joined it.
    fn may_have_removed(&self, witness: &Witness) -> bool {
        let members = &self.state.members;
        // An image from before there were other members has no name, but runs at its member's address.
        let is_at = |row: &Member| row.client_urls.iter().any(|url| witness.client_urls.contains(url));
        let is_member =
            members.rows.iter().any(|row| row.id == witness.member || row.name == witness.name || is_at(row));
        witness.others.is_empty() && !is_member && !members.removed.is_empty()
    }
}
