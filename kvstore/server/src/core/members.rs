//! The members of the cluster, as part of the replicated state.
//!
//! A store that has always been alone has no list: its one member is described by its options. Its log and checkpoints
//! thus stay readable for releases without replication.

use bytes::Bytes;
use prost::{Enumeration, Message};
use raft::eraftpb::ConfState;

use super::{Failure, message::Progress};
use crate::pb::etcdserverpb as pb;

/// Which kinds of entries this release can apply, and by which rules. A release that adds or changes one raises this
/// number, and may use the novelty only once every member has published that number.
pub(crate) const RULES: u32 = 1;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Member {
    #[prost(uint64, tag = "1")]
    pub(crate) id: u64,
    #[prost(string, tag = "2")]
    pub(crate) name: String,
    #[prost(string, repeated, tag = "3")]
    pub(crate) peer_urls: Vec<String>,
    #[prost(string, repeated, tag = "4")]
    pub(crate) client_urls: Vec<String>,
    #[prost(bool, tag = "5")]
    pub(crate) is_learner: bool,
    /// What it had on disk when it last started; `None` if it has never started.
    #[prost(message, optional, tag = "6")]
    pub(crate) started_with: Option<Progress>,
    /// Its [`RULES`].
    #[prost(uint32, tag = "7")]
    pub(crate) rules: u32,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Members {
    /// Sorted by ID.
    #[prost(message, repeated, tag = "1")]
    pub(crate) rows: Vec<Member>,
    /// These IDs are never used again.
    #[prost(uint64, repeated, tag = "2")]
    pub(crate) removed: Vec<u64>,
    /// Signs simple tokens, so that every member accepts those of the others.
    #[prost(bytes = "bytes", tag = "3")]
    pub(crate) token_key: Bytes,
    /// This member has no state yet, and knows the list only from another member.
    #[prost(bool, tag = "4")]
    pub(crate) is_joining: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Enumeration)]
pub(crate) enum Action {
    Add = 0,
    Promote = 1,
    Remove = 2,
    /// Sets the peer URLs.
    Update = 3,
    /// A member describes itself.
    Publish = 4,
}

/// The request of a log entry.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct MemberChange {
    #[prost(enumeration = "Action", tag = "1")]
    pub(crate) action: i32,
    #[prost(message, required, tag = "2")]
    pub(crate) member: Member,
    /// The first row, if there is no list yet.
    #[prost(message, optional, tag = "3")]
    pub(crate) founder: Option<Member>,
    /// The first one that is published counts.
    #[prost(bytes = "bytes", tag = "4")]
    pub(crate) token_key: Bytes,
}

// === impl Member ===

impl Member {
    pub(crate) fn message(&self) -> pb::Member {
        let Self { id, name, peer_urls, client_urls, is_learner, .. } = self.clone();
        pb::Member { id, name, peer_ur_ls: peer_urls, client_ur_ls: client_urls, is_learner }
    }
}

// === impl MemberChange ===

impl MemberChange {
    pub(crate) fn new(action: Action, member: Member) -> Self {
        Self { action: action as i32, member, founder: None, token_key: Bytes::new() }
    }

    /// Whether raft must know of it.
    pub(crate) fn changes_quorum(&self) -> bool {
        matches!(self.action(), Action::Add | Action::Promote | Action::Remove)
    }
}

// === impl Members ===

impl Members {
    pub(crate) fn new(mut rows: Vec<Member>) -> Self {
        rows.sort_by_key(|member| member.id);
        Self { rows, ..Self::default() }
    }

    pub(crate) fn has_list(&self) -> bool {
        !self.rows.is_empty()
    }

    pub(crate) fn is_alone(&self) -> bool {
        self.rows.len() <= 1
    }

    pub(crate) fn get(&self, id: u64) -> Option<&Member> {
        self.rows.iter().find(|member| member.id == id)
    }

    pub(crate) fn voters(&self) -> impl Iterator<Item = u64> + '_ {
        self.rows.iter().filter(|member| !member.is_learner).map(|member| member.id)
    }

    /// The configuration for raft on the member `own`.
    pub(crate) fn conf_state(&self, own: u64) -> ConfState {
        if self.is_joining {
            return ConfState::default();
        }
        let learners = self.rows.iter().filter(|member| member.is_learner).map(|member| member.id).collect();
        let voters = if self.has_list() { self.voters().collect() } else { vec![own] };
        ConfState { voters, learners, ..ConfState::default() }
    }

    /// Makes `own` the only member, and a voter. It may have been removed.
    pub(crate) fn keep_only(&mut self, own: u64) {
        let row = self.get(own).cloned().unwrap_or(Member { id: own, ..Member::default() });
        self.removed.extend(self.rows.iter().map(|member| member.id));
        self.removed.retain(|id| *id != own);
        self.rows = vec![Member { is_learner: false, ..row }];
    }

    /// The list after a change.
    ///
    /// # Errors
    /// When the change does not fit the list.
    pub(crate) fn after(&self, change: &MemberChange) -> Result<Self, Failure> {
        let (mut next, given) = (self.clone(), &change.member);
        if !next.has_list() {
            next.rows.extend(change.founder.clone());
        }
        let others = next.rows.iter().filter(|member| member.id != given.id);
        let has_taken_url = others.flat_map(|member| &member.peer_urls).any(|url| given.peer_urls.contains(url));
        let is_last_voter = next.voters().eq([given.id]);
        let is_alone = next.is_alone();
        match (change.action(), next.rows.binary_search_by_key(&given.id, |member| member.id)) {
            (Action::Add, Ok(_)) => return Err(Failure::MemberExists),
            (Action::Add, _) if next.removed.contains(&given.id) => return Err(Failure::MemberExists),
            (Action::Add, _) | (Action::Update, Ok(_)) if has_taken_url => return Err(Failure::PeerUrlExists),
            (Action::Add, Err(place)) => next.rows.insert(place, given.clone()),
            (_, Err(_)) => return Err(Failure::MemberNotFound),
            (Action::Promote, Ok(at)) if !next.rows[at].is_learner => return Err(Failure::MemberNotLearner),
            (Action::Promote, Ok(at)) => next.rows[at].is_learner = false,
            (Action::Remove, Ok(_)) if is_last_voter => return Err(Failure::NotEnoughStarted),
            (Action::Remove, Ok(at)) => next.removed.push(next.rows.remove(at).id),
            (Action::Update, Ok(at)) => next.rows[at].peer_urls.clone_from(&given.peer_urls),
            (Action::Publish, Ok(at)) => {
                let row = &mut next.rows[at];
                // With others, a change of the peer URLs is for `Update`: they must reach the member to hear of it.
                let peer_urls = if is_alone && !given.peer_urls.is_empty() { &given.peer_urls } else { &row.peer_urls };
                *row = Member { peer_urls: peer_urls.clone(), is_learner: row.is_learner, ..given.clone() };
                if next.token_key.is_empty() {
                    next.token_key = change.token_key.clone();
                }
            }
        }
        Ok(next)
    }
}
