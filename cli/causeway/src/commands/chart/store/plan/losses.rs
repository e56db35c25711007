//! Says which writes a step loses, for the notice in the status.

use super::super::record::{Member, Members, Origin, Role};
use super::Plan;

impl Plan<'_> {
    /// What is lost if these are the next members, in words. A restore has said that itself.
    pub(in super::super) fn loss_by(&self, next: &Members) -> Option<String> {
        if self.restored().is_some() {
            return None;
        }
        let founder = next.iter().find(|(node, member)| member.is_founder() && !is_among(self.members, node, member));
        self.loss_of_last_copy(next).or_else(|| match founder {
            Some((node, founder)) => self.loss_by_founding(node, founder.origin),
            None => self.loss_of_unlisted_voter(next),
        })
    }

    /// What will be lost if the store stays silent, in words.
    pub(in super::super) fn coming_loss(&self) -> Option<String> {
        let later = Plan { is_silent: true, ..*self };
        later.given_up().map(|node| {
            format!(
                "the member on {node} must leave, and its data is given up when the store has been silent for five minutes. To keep \
                 it, start that node, or let the chart's values allow it and uncordon it"
            )
        })
    }

    fn given_up(&self) -> Option<&String> {
        self.members.keys().find(|name| self.nodes.get(*name).is_some_and(|node| self.is_given_up(node)))
    }

    fn loss_of_last_copy(&self, next: &Members) -> Option<String> {
        let has_own_writes = |member: &Member| member.disk.as_ref().is_some_and(|disk| disk.has_own_writes);
        let mut given_up = self.members.iter().filter(|(node, member)| !is_among(next, node, member));
        let (node, _) = given_up.find(|(_, member)| has_own_writes(member))?;
        Some(format!(
            "most members had come back with older disks, and the writes that only {node} had were lost. They are in \
             /var/lib/causeway-store there"
        ))
    }

    fn loss_by_founding(&self, node: &str, origin: Origin) -> Option<String> {
        let recorded = self.members.values().filter(|member| member.role == Some(Role::Voter)).count();
        // After an uninstall, the nodes that were asked for their disks stand for the voters.
        let asked = self.members.values().filter(|member| member.loss.is_some()).count();
        let voters = if recorded > 0 { recorded } else { asked };
        let heard = self.members.keys().filter(|name| self.disk_of(name).is_some()).count();
        let was_learner = self.members.get(node).is_some_and(|member| !member.is_voter());
        let has_heard_voter =
            self.members.iter().any(|(name, member)| member.is_voter() && self.disk_of(name).is_some());
        let had_data = voters > 0 || self.members.values().any(|member| member.origin == Origin::OwnDisk);
        let unasked = self.unasked();
        let revoked = unasked.join(" and ");
        match origin {
            Origin::OwnDisk if self.disk_of(node).is_some_and(|disk| disk.is_just_restored) => None,
            Origin::Nothing if !unasked.is_empty() => Some(format!(
                "the store began empty, because it takes no data from a revoked node. It may be in /var/lib/causeway-store on {revoked}"
            )),
            Origin::Nothing if had_data => Some(match self.given_up() {
                Some(silent) => format!(
                    "the store began empty, because the member on {silent} did not hand its data over. That is in \
                     /var/lib/causeway-store there"
                ),
                None => "the store began empty, because no member's disk was left".to_owned(),
            }),
            Origin::OwnDisk
                if (voters > 1 && heard <= voters / 2) || (recorded > 0 && was_learner && !has_heard_voter) =>
            {
                Some(format!(
                    "the store went on from the disk of {node}, because most members were lost: their last writes may be missing"
                ))
            }
            Origin::OwnDisk if self.may_be_old(node) => Some(format!(
                "the store went on from the disk of {node}, which seems to be an older copy: later writes may be missing"
            )),
            Origin::OwnDisk if !unasked.is_empty() && heard <= unasked.len() => Some(format!(
                "the store went on from the disk of {node}, and takes no data from a revoked node: later writes may be in \
                 /var/lib/causeway-store on {revoked}"
            )),
            Origin::Nothing | Origin::OwnDisk | Origin::OtherMembers => None,
        }
    }

    /// The plan would have kept that voter, so it was the store that did not list it.
    fn loss_of_unlisted_voter(&self, next: &Members) -> Option<String> {
        let planned = self.next();
        let mut voters = planned.iter().filter(|(_, member)| member.role == Some(Role::Voter));
        let (node, _) = voters.find(|(node, _)| !next.contains_key(*node))?;
        Some(format!(
            "the store no longer had its member on {node}. If nobody has removed that, the others have come back with older disks, \
             and writes may be missing"
        ))
    }
}

/// Whether they have this very member, and not just one on its node.
fn is_among(members: &Members, node: &str, member: &Member) -> bool {
    members.get(node).is_some_and(|other| other.instance == member.instance)
}
