//! Decides from which disk the store goes on when it has no majority any more, or no record.
//!
//! A founding gives up all other disks. So it goes by what their pods and members say, since neither the record nor a Node tells which
//! has the latest writes.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::super::node::{Node, Nodes};
use super::super::position::Position;
use super::super::record::{Disk, Loss, Member, Members, Origin};
use super::Plan;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(in super::super) enum NoFounder {
    #[error("no running Node fits store.nodeSelector and store.nodeName")]
    NoNode,
    #[error(
        "the store has no majority, and {0} may have its latest writes: start the store's pod there, or delete a Node that is lost for good"
    )]
    Unheard(String),
}

/// The order of the fields is that of their weight: the least is the best disk to go on from.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Staleness {
    is_unheard: bool,
    /// A snapshot that somebody has restored wins however old it is.
    has_run: bool,
    /// Another disk's store has taken the place of this one's.
    is_replaced: bool,
    is_of_stopped_store: bool,
    revision: Reverse<Option<i64>>,
    /// A member that runs may have more in its log than it has applied.
    is_stopped: bool,
}

/// Adds the nodes that may have data but no member, as after an uninstall or beside an older copy of the record: those with the store's
/// label, and those that a disk names. Their pods then say what they have. A store that works drops them again. A pod brings the store's
/// keys, so revoked nodes are not asked.
pub(in super::super) fn with_other_disks(members: &Members, nodes: &Nodes, instance: &str) -> Members {
    // A founder may have been recorded a moment before the others lose their labels.
    let is_founding = members.values().any(|member| member.is_founder() && member.role.is_none());
    let others =
        nodes.iter().filter(|(name, node)| !node.is_revoked && (may_have_data(node) || is_named(name, members)));
    let others: Vec<&String> = others.map(|(name, _)| name).filter(|name| !members.contains_key(*name)).collect();
    if is_founding || members.len() + others.len() < 2 {
        return members.clone();
    }
    let asked = Member { instance: instance.to_owned(), loss: Some(Loss::Mismatch), ..Member::default() };
    members.clone().into_iter().chain(others.into_iter().map(|name| (name.clone(), asked.clone()))).collect()
}

fn is_named(node: &str, members: &Members) -> bool {
    members.values().flat_map(|member| &member.disk).flat_map(|disk| &disk.others).any(|other| other == node)
}

/// By its labels. A member that must leave hands its data over, if its node runs.
fn may_have_data(node: &Node) -> bool {
    !node.lacks_label && !node.has_learner && !is_given_up(node)
}

fn is_given_up(node: &Node) -> bool {
    node.is_down && node.is_excluded
}

impl Plan<'_> {
    /// The one member of a new cluster. It keeps the data of the old one if any node has that.
    pub(in super::super) fn founder(&self) -> Result<Members, NoFounder> {
        let survivors: Vec<_> = self.nodes.iter().filter(|(name, node)| self.has_data(name, node)).collect();
        self.check_all_are_heard(&survivors)?;
        let lacks_vote = |name: &String| self.members.get(name).is_some_and(|member| !member.is_voter());
        let survivor = survivors
            .into_iter()
            .min_by_key(|(name, node)| (self.staleness(name), node.is_down, lacks_vote(name), *node));
        let others = self.nodes.iter().filter(|(_, node)| !node.is_excluded && !node.is_down);
        let founder = match survivor {
            Some((name, _)) => {
                let (name, founder) = self.new_member(name, Origin::OwnDisk);
                let replaces = self.stores_unknown_to(&name);
                (name, Member { replaces, ..founder })
            }
            None => self.new_member(others.min_by_key(|(_, node)| *node).ok_or(NoFounder::NoNode)?.0, Origin::Nothing),
        };
        Ok([founder].into())
    }

    /// Whether there are signs that the store has had writes which this node's disk lacks, unless a snapshot was put there for that.
    pub(super) fn may_be_old(&self, name: &str) -> bool {
        let disk = self.members.get(name).and_then(|member| member.disk.as_ref());
        let Some(disk) = disk.filter(|disk| !disk.is_just_restored) else { return false };
        let own = Position { store_id: disk.store_id, revision: disk.revision };
        self.position.is_some_and(|known| own.is_behind(known)) || !self.stores_unknown_to(name).is_empty()
    }

    /// The stores of the record and of other disks that this node's data neither belongs to nor has replaced. They may be later ones.
    fn stores_unknown_to(&self, name: &str) -> Vec<u64> {
        let Some(own) = self.members.get(name).and_then(|member| member.disk.as_ref()) else { return Vec::new() };
        let recorded = self.members.values().filter_map(|member| member.store_id);
        let on_disks = self.members.keys().filter_map(|other| Some(self.disk_of(other)?.store_id));
        let is_unknown = |id: &u64| *id != own.store_id && !own.replaces.contains(id);
        recorded.chain(on_disks).filter(is_unknown).collect::<BTreeSet<_>>().into_iter().collect()
    }

    fn has_data(&self, name: &str, node: &Node) -> bool {
        match (self.members.get(name), self.pinned_before) {
            (Some(member), _) => {
                let has_run = member.role.is_some() || member.origin == Origin::OwnDisk || member.loss.is_some();
                has_run && member.loss != Some(Loss::Data) && !self.is_given_up(node) && !self.is_shut_out(name)
            }
            (None, _) if !self.members.is_empty() => false,
            (None, Some(pinned)) => pinned == name && !node.has_learner && !is_given_up(node),
            (None, None) => may_have_data(node) && !node.is_revoked,
        }
    }

    /// The revoked nodes that may have data, of which a founding knows nothing.
    pub(super) fn unasked(&self) -> Vec<&str> {
        let is_unasked = |name: &str, node: &Node| match self.members.contains_key(name) {
            true => self.is_shut_out(name),
            false => node.is_revoked && (may_have_data(node) || is_named(name, self.members)),
        };
        self.nodes.iter().filter(|(name, node)| is_unasked(name, node)).map(|(name, _)| name.as_str()).collect()
    }

    /// A disk is passed over only beside a majority, which has each acknowledged write unless it is of old copies; that of a running
    /// node only after a long time.
    fn check_all_are_heard(&self, survivors: &[(&String, &Node)]) -> Result<(), NoFounder> {
        let (heard, unheard): (Vec<&(&String, &Node)>, Vec<_>) =
            survivors.iter().partition(|(name, _)| self.disk_of(name).is_some());
        let is_majority = heard.len() > self.members.len() / 2 && !heard.iter().all(|(name, _)| self.may_be_old(name));
        // The last member needs no comparison. A disk that the record does not know may name another one. While
        // its node is down, the pods of the others stay, so that one can take a snapshot.
        let is_last_member = |name: &String, node: &Node| {
            let can_start = |it: &Member| (it.role.is_some() || it.is_founder()) && !node.is_down;
            survivors.len() == 1 && self.members.get(name).is_none_or(can_start)
        };
        let is_awaited = |(name, node): &&(&String, &Node)| {
            !is_last_member(name, node) && (!is_majority || !(node.is_down || self.is_silent))
        };
        unheard.into_iter().find(is_awaited).map_or(Ok(()), |(name, _)| Err(NoFounder::Unheard((*name).clone())))
    }

    /// Revisions count only within one history, since a restore lowers them.
    fn staleness(&self, name: &str) -> Staleness {
        let disk = self.disk_of(name);
        let mut reported = self.members.values().flat_map(|member| &member.disk);
        Staleness {
            is_unheard: disk.is_none(),
            has_run: disk.is_none_or(|disk| !disk.is_just_restored),
            is_replaced: disk.is_some_and(|disk| reported.any(|other| other.replaces.contains(&disk.store_id))),
            is_of_stopped_store: disk.is_none_or(|disk| self.answering.values().all(|it| it.store_id != disk.store_id)),
            revision: Reverse(disk.map(|disk| disk.revision)),
            is_stopped: !self.answering.contains_key(name),
        }
    }

    pub(super) fn disk_of(&self, name: &str) -> Option<&Disk> {
        self.answering.get(name).or_else(|| self.members.get(name)?.disk.as_ref())
    }
}
