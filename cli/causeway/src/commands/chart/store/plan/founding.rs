//! Decides from which disk the store goes on when it has no majority any more, or no record.
//!
//! A founding gives up all other disks. So it goes by what their pods and members say, since neither the record nor a Node tells which
//! has the latest writes.

use std::cmp::Reverse;

use super::super::node::{Node, Nodes};
use super::super::record::{Loss, Member, Members, Origin};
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

/// Adds the nodes that have the store's label but no member, as after an uninstall or beside an older copy of the record. Their pods then
/// say what their disks have. A store that works drops them again.
pub(in super::super) fn with_labelled_disks(members: &Members, nodes: &Nodes, instance: &str) -> Members {
    // A founder may have been recorded a moment before the others lose their labels.
    let is_founding = members.values().any(|member| member.is_founder() && member.role.is_none());
    let labelled = nodes.iter().filter(|(name, node)| !members.contains_key(*name) && may_have_data(node));
    let labelled: Vec<&String> = labelled.map(|(name, _)| name).collect();
    if is_founding || members.len() + labelled.len() < 2 {
        return members.clone();
    }
    let disk = Member { instance: instance.to_owned(), loss: Some(Loss::Address), ..Member::default() };
    members.clone().into_iter().chain(labelled.into_iter().map(|name| (name.clone(), disk.clone()))).collect()
}

/// By its labels. A member that must leave hands its data over, if its node runs.
fn may_have_data(node: &Node) -> bool {
    !node.lacks_label && !node.has_learner && !is_given_up(node)
}

fn is_given_up(node: &Node) -> bool {
    node.is_down && (node.is_excluded || node.is_leaving)
}

impl Plan<'_> {
    /// The one member of a new cluster. It keeps the data of the old one if any node has that.
    pub(in super::super) fn founder(&self) -> Result<Members, NoFounder> {
        let survivors: Vec<_> = self.nodes.iter().filter(|(name, node)| self.has_data(name, node)).collect();
        self.check_all_are_heard(&survivors)?;
        let lacks_vote = |name: &String| self.members.get(name).is_some_and(|member| !member.is_voter());
        // A member that runs may have more in its log than it has applied.
        let survivor = survivors.into_iter().min_by_key(|(name, node)| {
            (
                Reverse(self.revision_of(name)),
                !self.answering.contains_key(*name),
                node.is_down,
                lacks_vote(name),
                *node,
            )
        });
        let others = self.nodes.iter().filter(|(_, node)| !node.is_excluded && !node.is_down);
        let founder = match survivor {
            Some((name, _)) => self.new_member(name, Origin::OwnDisk),
            None => self.new_member(others.min_by_key(|(_, node)| *node).ok_or(NoFounder::NoNode)?.0, Origin::Nothing),
        };
        Ok([founder].into())
    }

    fn has_data(&self, name: &str, node: &Node) -> bool {
        match (self.members.get(name), self.pinned_before) {
            (Some(member), _) => {
                let has_run = member.role.is_some() || member.origin == Origin::OwnDisk || member.loss.is_some();
                has_run && member.loss != Some(Loss::Data) && !self.is_given_up(node)
            }
            (None, _) if !self.members.is_empty() => false,
            (None, Some(pinned)) => pinned == name && !node.has_learner && !is_given_up(node),
            (None, None) => may_have_data(node),
        }
    }

    /// A node that is down is passed over only beside a majority, which has each acknowledged write. A pod that cannot start on a running
    /// node is passed over in the end.
    fn check_all_are_heard(&self, survivors: &[(&String, &Node)]) -> Result<(), NoFounder> {
        let (heard, unheard): (Vec<_>, Vec<_>) =
            survivors.iter().partition(|(name, _)| self.revision_of(name).is_some());
        let is_majority = heard.len() > self.members.len() / 2;
        let is_awaited = |node: &Node| if node.is_down { !is_majority } else { !self.is_silent };
        match unheard.into_iter().find(|(_, node): &&(&String, &Node)| is_awaited(node)) {
            Some((name, _)) if survivors.len() > 1 => Err(NoFounder::Unheard((*name).clone())),
            _ => Ok(()),
        }
    }

    fn revision_of(&self, name: &str) -> Option<i64> {
        self.answering.get(name).copied().or_else(|| self.members.get(name)?.revision)
    }
}
