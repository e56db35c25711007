//! Decides which nodes have a member.
//!
//! A member stays where it is while its Node exists, also if that is down or cordoned. It is replaced when its Node is deleted,
//! when it has lost its data or address, or when a drain has evicted it and another node can take it. From a node that the chart's
//! values exclude, it leaves when other members have its data. So it does from a cordoned node if the store cannot do without it.

mod founding;
mod losses;

use std::collections::{BTreeMap, BTreeSet};

use bootstrap::Promotion;

pub(super) use self::founding::with_other_disks;
use super::node::{Node, Nodes};
use super::position::Position;
use super::record::{Disk, Member, Members, Origin, Role, Snapshot};

pub(super) struct Plan<'a> {
    pub(super) members: &'a Members,
    /// Those of the members, and all that could get one.
    pub(super) nodes: &'a Nodes,
    /// What each member has that has just answered.
    pub(super) answering: &'a BTreeMap<String, Disk>,
    /// Those that run, but cannot take writes.
    pub(super) ailing: &'a BTreeSet<String>,
    /// The most members that there should be.
    pub(super) limit: usize,
    /// Workers may have members beside the control plane.
    pub(super) uses_workers: bool,
    pub(super) pinned_before: Option<&'a str>,
    pub(super) instance: &'a str,
    /// Where the store was when it last answered.
    pub(super) position: Option<Position>,
    /// The store has not answered for so long that a move waits no longer for its data.
    pub(super) is_silent: bool,
}

/// So many members have no majority without each of them.
pub(super) const FEW: usize = 2;

impl Plan<'_> {
    /// The members of the next step, for a store that works.
    pub(super) fn next(&self) -> Members {
        let mut next = self.members.clone();
        next.retain(|name, member| !self.is_lost(name, member));
        // Nobody is added before the founder has been seen, and a node gets a new member only after its old one is removed.
        if next.len() < self.members.len() || !next.values().any(|member| member.role.is_some()) {
            return next;
        }
        let free = self.free_nodes();
        let allowed = next.keys().filter(|name| !self.must_leave(&self.nodes[*name])).count();
        // Two voters become three again, even if their nodes are cordoned.
        let is_pair = next.len() == FEW && next.iter().all(|(name, it)| it.is_voter() && !self.nodes[name].is_excluded);
        let staying = if is_pair { FEW } else { allowed };
        // An even number survives no more losses than the odd one below it.
        let wanted = (self.limit.min(staying + free.len()).saturating_sub(1)) | 1;
        while next.len() < wanted
            && let Some(name) = self.best_of(&free, &next)
        {
            next.extend([self.new_member(name, Origin::OtherMembers)]);
        }
        if allowed == 0 && next.len() == self.members.len() && next.values().all(Member::is_voter) {
            next.extend(self.successor().map(|name| self.new_member(name, Origin::OtherMembers)));
        }
        if next.len() > self.members.len() {
            return next;
        }

        // A voter is the worst only when there is no learner, so it stays until those who take its place can vote.
        let is_unfit =
            |name| allowed > self.limit && (self.ailing.contains(name) || !self.answering.contains_key(name));
        let worst = self
            .members
            .iter()
            .max_by_key(|(name, member)| (!member.is_voter(), is_unfit(*name), self.rank(name, self.members)));
        if let Some((name, member)) = worst
            && (!member.is_voter() || (allowed > 0 && self.can_spare(name)))
            && (allowed > self.limit || self.must_leave(&self.nodes[name]))
            && next.len() > 1
        {
            next.remove(name);
        }
        next
    }

    /// Whether the store takes writes and keeps them as well without this voter.
    fn can_spare(&self, voter: &str) -> bool {
        let others = self.members.iter().filter(|(name, member)| *name != voter && member.is_voter());
        let (ailing, well): (Vec<_>, Vec<_>) = others.partition(|(name, _)| self.ailing.contains(*name));
        ailing.is_empty() || well.len() > ailing.len() || (self.ailing.contains(voter) && !well.is_empty())
    }

    /// The one member of a new cluster, if somebody has restored a snapshot. It wins over the others, since that is its purpose.
    pub(super) fn restored(&self) -> Option<Members> {
        let is_offered = |member: &Member| matches!(member.snapshot, Some(Snapshot::Staged | Snapshot::InPlace));
        let (name, member) = self.members.iter().find(|(name, it)| is_offered(it) && self.nodes.contains_key(*name))?;
        let (name, founder) = self.new_member(name, Origin::OwnDisk);
        let snapshot = (member.snapshot == Some(Snapshot::Staged)).then_some(Snapshot::Accepted);
        let stores = self.members.values().flat_map(|member| member.store_id.iter().chain(&member.replaces));
        let stores: BTreeSet<u64> = stores.copied().collect();
        Some([(name, Member { snapshot, replaces: stores.into_iter().collect(), ..founder })].into())
    }

    /// Whether the values leave no node for a member. The members then stay where they are.
    pub(super) fn has_no_place(&self) -> bool {
        !self.nodes.is_empty() && self.nodes.values().all(|node| node.is_excluded)
    }

    /// Why the store stays smaller than it may be.
    pub(super) fn shortfall(&self) -> Option<String> {
        let (has, limit, free) = (self.members.len(), self.limit, self.free_nodes().len());
        let has_begun = self.members.values().any(|member| member.role.is_some());
        if !has_begun || has >= limit || self.next() != *self.members {
            return None;
        }
        let (place, remedy) = match self.takes_workers() {
            true => ("that fit store.nodeSelector", "add nodes"),
            false => ("of the control plane", "add some, or set store.useWorkers=true"),
        };
        let nodes = has + free;
        let even = if nodes > has { ", and an even number of members survives no more losses" } else { "" };
        Some(format!("it has {has} of {limit} members, because usable nodes {place} number {nodes}{even}: {remedy}"))
    }

    /// Whether a voter is lost that no node can replace. One more node would then make the store survive one more loss.
    pub(super) fn lacks_voter(&self) -> bool {
        let is_even = self.members.len().is_multiple_of(2) && self.members.values().all(Member::is_voter);
        is_even && self.shortfall().is_some()
    }

    /// What to do about voters whose nodes are down or refuse their pods.
    pub(super) fn awaited(&self) -> Option<String> {
        let advice = |is_awaited: fn(&Node) -> bool, remedy: &str| {
            let voters = self.members.iter().filter(|(_, member)| member.is_voter()).map(|(name, _)| name.as_str());
            let nodes: Vec<&str> = voters.filter(|name| self.nodes.get(*name).is_some_and(is_awaited)).collect();
            (!nodes.is_empty()).then(|| format!("the store waits for {}: {remedy}", nodes.join(" and ")))
        };
        let down = advice(|node| node.is_down, "start that node, or delete its Node, which gives up its disk");
        let tainted = advice(|node| node.refuses_pod && !node.is_down, "remove that node's NoExecute taint");
        [down, tainted].into_iter().flatten().reduce(|first, second| format!("{first}; {second}"))
    }

    /// A voter that must leave waits for the learners, so these cannot wait for an odd number.
    pub(super) fn promotion(&self) -> Promotion {
        let mut voters = self.members.iter().filter(|(_, member)| member.is_voter());
        let must_leave = voters.any(|(name, _)| self.nodes.get(name).is_some_and(|node| self.must_leave(node)));
        if must_leave { Promotion::All } else { Promotion::ToOddNumber }
    }

    /// Whether those that are left may be too few to remove the others. A learner counts as a voter when it is lost, since it
    /// may have been promoted a moment before.
    pub(super) fn may_lack_majority(&self) -> bool {
        let (lost, left): (Vec<_>, Vec<_>) = self.members.iter().partition(|(name, member)| self.is_lost(name, member));
        let lost = lost.iter().filter(|(_, member)| member.role.is_some() || member.is_founder()).count();
        left.iter().filter(|(_, member)| member.is_voter()).count() <= lost
    }

    /// The nodes on which the scheduler may put a pod. A member that is evicted from a cordoned node does not return, so that the
    /// disruption budget holds up the next drain, unless the store would stop without it.
    pub(super) fn labelled(&self) -> BTreeSet<&String> {
        let evictable = self.evictable();
        self.members.keys().filter(|name| !evictable.contains(name) && !self.is_shut_out(name)).collect()
    }

    /// Whether a member could run here only if a revoked node got the keys anew, as after an older record has come back.
    fn is_shut_out(&self, name: &str) -> bool {
        let lacks_keys = |node: &Node| node.is_revoked && node.lacks_label && node.lacks_pod;
        self.nodes.get(name).is_some_and(lacks_keys) && self.pinned_before != Some(name)
    }

    /// The members on leaving nodes that the store can do without, all at once. Those whose pods are gone come first.
    fn evictable(&self) -> Vec<&String> {
        if self.members.len() <= FEW {
            return Vec::new();
        }
        let node_of =
            |(name, member): (_, &Member)| Some((name, self.nodes.get(name).filter(|_| member.loss.is_none())?));
        let voters = self.members.iter().filter(|(_, member)| member.is_voter());
        let majority = voters.clone().count() / 2 + 1;
        let is_present =
            |(name, node): &(&String, &Node)| node.is_leaving || !(node.is_down || self.ailing.contains(*name));
        let present: Vec<(&String, &Node)> = voters.filter_map(node_of).filter(is_present).collect();
        let mut leaving: Vec<_> = present.iter().copied().filter(|(_, node)| node.is_leaving).collect();
        leaving.sort_by_key(|(_, node)| (!node.is_down, !node.lacks_pod));
        leaving.truncate(present.len().saturating_sub(majority));
        let learners = self.members.iter().filter(|(_, member)| !member.is_voter()).filter_map(node_of);
        leaving.into_iter().chain(learners.filter(|(_, node)| node.is_leaving)).map(|(name, _)| name).collect()
    }

    fn is_lost(&self, name: &str, member: &Member) -> bool {
        let Some(node) = self.nodes.get(name) else { return true };
        let has_nothing = member.role != Some(Role::Voter) && member.origin != Origin::OwnDisk;
        let is_evicted = node.lacks_pod && self.evictable().iter().any(|evictable| *evictable == name);
        let is_replaced = (is_evicted || ((node.is_down || node.is_avoided) && has_nothing)) && self.has_replacement();
        member.loss.is_some() || self.is_given_up(node) || self.is_shut_out(name) || is_replaced
    }

    /// Whether the member of this node is to hand its data over.
    fn must_leave(&self, node: &Node) -> bool {
        node.is_excluded || (node.is_leaving && self.members.len() <= FEW) || self.is_needless_worker(node)
    }

    /// A worker has the store's keys only while the control plane lacks nodes for as many members.
    fn is_needless_worker(&self, node: &Node) -> bool {
        let voters = self.limit.min(self.members.len().saturating_sub(1) | 1);
        let places = || self.nodes.values().filter(|other| other.is_usable() && !other.is_worker).count();
        node.is_worker && !node.is_down && !self.uses_workers && places() >= voters
    }

    /// Whether the member of this node has not handed its data over in time. People cordon a node because it is down, so only the
    /// chart's values give up the last disk.
    fn is_given_up(&self, node: &Node) -> bool {
        let is_overdue = self.is_silent && self.must_leave(node);
        let has_other_disk =
            self.members.values().all(Member::is_voter) && self.members.keys().any(|name| self.disk_of(name).is_some());
        match self.members.len() {
            1 => is_overdue && node.is_excluded && self.has_replacement(),
            FEW => is_overdue && node.is_down && (node.is_excluded || has_other_disk),
            _ => is_overdue && node.is_down && node.is_excluded && self.waits_for_excluded_nodes(),
        }
    }

    /// Whether the store has no majority without voters on nodes that are both excluded and down.
    fn waits_for_excluded_nodes(&self) -> bool {
        let voters = self.members.iter().filter(|(_, member)| member.is_voter()).map(|(name, _)| self.nodes.get(name));
        let (awaited, others): (Vec<_>, Vec<_>) =
            voters.partition(|node| node.is_some_and(|node| node.is_excluded && node.is_down));
        others.len() <= awaited.len()
    }

    fn has_replacement(&self) -> bool {
        if self.members.len() == 1 { self.successor().is_some() } else { !self.free_nodes().is_empty() }
    }

    /// Where the only member may go. It takes a worker if it must.
    fn successor(&self) -> Option<&String> {
        let free = self.nodes.iter().filter(|(name, node)| node.is_usable() && !self.members.contains_key(*name));
        free.min_by_key(|(_, node)| *node).map(|(name, _)| name)
    }

    fn takes_workers(&self) -> bool {
        self.uses_workers || self.nodes.values().all(|node| node.is_excluded || node.is_worker)
    }

    /// Where further members may go.
    fn free_nodes(&self) -> Vec<&String> {
        let takes_workers = self.takes_workers();
        let is_free = |name: &&String| {
            let node = &self.nodes[*name];
            node.is_usable() && (takes_workers || !node.is_worker) && !self.members.contains_key(*name)
        };
        self.nodes.keys().filter(is_free).collect()
    }

    /// Where the next member beside `members` goes.
    fn best_of<'a>(&self, free: &[&'a String], members: &Members) -> Option<&'a String> {
        free.iter().copied().filter(|name| !members.contains_key(*name)).min_by_key(|name| self.rank(name, members))
    }

    /// The least is the best place for a member. Zones count only between nodes that are equally fit.
    fn rank(&self, name: &str, members: &Members) -> impl Ord + use<> {
        let node = &self.nodes[name];
        let others = members.keys().filter(|other| *other != name).filter_map(|other| self.nodes.get(other));
        let neighbours = others.filter(|other| other.zone == node.zone && !self.must_leave(other)).count();
        let faults = [node.is_excluded, node.is_down, node.is_leaving, node.is_worker, node.is_tainted];
        (faults, neighbours, node.clone())
    }

    fn new_member(&self, name: &str, origin: Origin) -> (String, Member) {
        (name.to_owned(), Member { instance: self.instance.to_owned(), origin, ..Member::default() })
    }
}

#[cfg(test)]
mod tests;
