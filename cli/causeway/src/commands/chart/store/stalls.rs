//! Finds the nodes on which a new member does not start, as on a full disk. Other learners wait for it to get their votes.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::record::{Member, Members, Role};

/// A shorter wait is a part of each start.
const WORTH_TELLING: Duration = Duration::from_secs(60);
/// Long enough to pull the image and to catch up.
const PATIENCE: Duration = Duration::from_secs(300);
/// How long such a node gets no other member. Somebody may have mended it by then.
const AVOIDED_FOR: Duration = Duration::from_secs(3600);

#[derive(Default)]
pub(super) struct Stalls {
    /// Since when the store has waited for the new member on each node.
    awaited_since: BTreeMap<String, Instant>,
    avoided_until: BTreeMap<String, Instant>,
}

impl Stalls {
    /// Nobody can join a store that does not work, so that time does not count.
    pub(super) fn update(&mut self, now: Instant, members: &Members, store_works: bool) {
        let is_awaited = |member: &Member| member.role.is_none() && member.loss.is_none() && !member.is_founder();
        let awaited = members.iter().filter(|(_, member)| store_works && is_awaited(member));
        let since = |node: &String| self.awaited_since.get(node).copied().unwrap_or(now);
        self.awaited_since = awaited.map(|(node, _)| (node.clone(), since(node))).collect();

        let overdue = self.awaited_since.iter().filter(|(_, since)| now - **since > PATIENCE);
        self.avoided_until.extend(overdue.map(|(node, _)| (node.clone(), now + AVOIDED_FOR)));
        let has_started = |node: &String| members.get(node).is_some_and(|member| member.role.is_some());
        self.avoided_until.retain(|node, until| now < *until && !has_started(node));
    }

    pub(super) fn avoids(&self, node: &str) -> bool {
        self.avoided_until.contains_key(node)
    }

    pub(super) fn problem(&self, now: Instant, members: &Members) -> Option<String> {
        let (node, _) = self.awaited_since.iter().find(|(_, since)| now - **since > WORTH_TELLING)?;
        let voters = members.values().filter(|member| member.role == Some(Role::Voter)).count();
        Some(format!(
            "the new member on {node} does not start, and {voters} of {} members can vote: see the log of its pod. It moves after \
             five minutes if a node is free",
            members.len()
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(roles: &[Option<Role>]) -> Members {
        let names = ["a", "b", "c"].map(str::to_owned);
        names.into_iter().zip(roles.iter().map(|role| Member { role: *role, ..Member::default() })).collect()
    }

    /// Regression: the store stayed at one voter, with free nodes, and the status did not say so.
    #[test]
    fn a_node_is_avoided_for_a_while_after_its_member_has_not_started() {
        let (start, mut stalls) = (Instant::now(), Stalls::default());
        let growing = members(&[Some(Role::Voter), Some(Role::Learner), None]);
        let mut at = |minutes, members: &Members, store_works| {
            let now = start + Duration::from_mins(minutes);
            stalls.update(now, members, store_works);
            (stalls.avoids("c"), stalls.problem(now, members))
        };
        assert_eq!(at(0, &growing, false), (false, None));
        assert_eq!(at(10, &growing, true), (false, None), "the outage does not count");
        let (is_avoided, problem) = at(12, &growing, true);
        assert!(!is_avoided && problem.unwrap().contains("on c does not start, and 1 of 3 members can vote"));
        assert!(at(16, &growing, true).0);
        assert_eq!(at(17, &members(&[Some(Role::Voter); 3]), true), (false, None), "it has started after all");

        at(20, &growing, true);
        at(26, &growing, true);
        let without_c = members(&[Some(Role::Voter), Some(Role::Learner)]);
        assert_eq!(at(80, &without_c, true), (true, None));
        assert_eq!(at(90, &without_c, true), (false, None));
    }
}
