//! Computes the changes that make the store's users match a list.

use std::collections::BTreeMap;
use std::fmt;

use kvstore::Range;
use wire::access::{self, Grant};

use super::{ROOT, Users};

/// The key that is read to see whether a member has caught up.
pub(super) const HEALTH: &str = "health";

/// Users and roles that exist in the store.
#[derive(Debug, Default)]
pub(super) struct Found {
    /// Whether authentication is enabled.
    pub(super) asks: bool,
    /// Permissions of the role `host`; `None` if the role does not exist.
    pub(super) granted: Option<Vec<Range>>,
    /// What that role may read, with or without writing it.
    pub(super) readable: Vec<Range>,
    /// Whether the role that may change members exists, with its keys.
    pub(super) has_members_role: bool,
    /// Users with their roles.
    pub(super) users: BTreeMap<String, Vec<String>>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Change {
    AddRole,
    AddMembersRole,
    Grant(Range),
    GrantRead(Range),
    AddUser(String),
    GiveRole(String, &'static str),
    RemoveUser(String),
    AskEverybody,
}

/// The ordered changes. Authentication is enabled only after every admitted host has its user.
pub(super) fn changes(found: &Found, users: &Users) -> Vec<Change> {
    let mut changes = Vec::new();
    if found.granted.is_none() {
        changes.push(Change::AddRole);
    }
    let granted = found.granted.as_deref().unwrap_or_default();
    changes.extend(ranges(access::host()).filter(|range| !granted.contains(range)).map(Change::Grant));
    changes.extend(ranges(access::host_reads()).filter(|range| !found.readable.contains(range)).map(Change::GrantRead));
    if users.has_role(access::MEMBERS) && !found.has_members_role {
        changes.push(Change::AddMembersRole);
    }
    let admitted = users.admitted.iter().map(|(user, role)| (user.clone(), *role));
    for (user, role) in std::iter::once((ROOT.to_owned(), ROOT)).chain(admitted) {
        let roles = found.users.get(&user);
        if roles.is_none() {
            changes.push(Change::AddUser(user.clone()));
        }
        if !roles.is_some_and(|roles| roles.iter().any(|has| has == role)) {
            changes.push(Change::GiveRole(user, role));
        }
    }
    let gone = found.users.keys().filter(|user| users.must_go(user)).cloned();
    changes.extend(gone.map(Change::RemoveUser));
    if !found.asks {
        changes.push(Change::AskEverybody);
    }
    changes
}

fn ranges(grants: Vec<Grant>) -> impl Iterator<Item = Range> {
    grants.into_iter().map(|grant| match grant {
        Grant::Key(key) => Range::key(key),
        Grant::Prefix(prefix) => Range::prefix(prefix),
    })
}

// === impl Change ===

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AddRole => write!(f, "role {} is added", access::HOST),
            Self::AddMembersRole => write!(f, "role {} is added", access::MEMBERS),
            Self::Grant(range) => {
                write!(f, "role {} may use keys below {}", access::HOST, String::from_utf8_lossy(&range.key))
            }
            Self::GrantRead(range) => {
                write!(f, "role {} may read keys below {}", access::HOST, String::from_utf8_lossy(&range.key))
            }
            Self::AddUser(name) => write!(f, "{name} is added"),
            Self::GiveRole(name, role) => write!(f, "{name} gets role {role}"),
            Self::RemoveUser(name) => write!(f, "{name} is removed"),
            Self::AskEverybody => write!(f, "authentication is enabled"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ChartUser;
    use crate::hosts::Hosts;

    fn hosts(text: &str) -> Users {
        Users::of_hosts(&Hosts::parse(text).unwrap())
    }

    /// Does to the answer of a store what the change does to the store.
    fn apply_change(found: &mut Found, change: Change) {
        match change {
            Change::AddRole => found.granted = Some(Vec::new()),
            Change::AddMembersRole => found.has_members_role = true,
            Change::Grant(range) => found.granted.as_mut().expect("the role is there").push(range),
            Change::GrantRead(range) => found.readable.push(range),
            Change::AddUser(name) => assert!(found.users.insert(name, Vec::new()).is_none()),
            Change::GiveRole(name, role) => found.users.get_mut(&name).expect("it is there").push(role.to_owned()),
            Change::RemoveUser(name) => assert!(found.users.remove(&name).is_some()),
            Change::AskEverybody => found.asks = true,
        }
    }

    fn said(found: &Found, hosts: &Users) -> Vec<String> {
        changes(found, hosts).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn everybody_who_was_let_in_is_a_user_before_the_store_asks() {
        let (mut found, hosts) = (Found::default(), hosts("a1\na2 revoked\na3"));
        let expected = [
            "role host is added",
            "role host may use keys below cilium/",
            "role host may use keys below causeway/",
            "role host may read keys below causeway-objects/",
            "root is added",
            "root gets role root",
            "node:a1 is added",
            "node:a1 gets role host",
            "node:a3 is added",
            "node:a3 gets role host",
            "authentication is enabled",
        ];
        assert_eq!(said(&found, &hosts), expected);
        for change in changes(&found, &hosts) {
            apply_change(&mut found, change);
        }
        assert_eq!(changes(&found, &hosts), []);
    }

    /// Wherever the last run ended, the next one goes on.
    #[test]
    fn a_run_that_was_cut_short_is_finished_by_the_next() {
        let hosts = hosts("a1\na2");
        let all = changes(&Found::default(), &hosts).len();
        for done in 0..all {
            let mut found = Found::default();
            for change in changes(&found, &hosts).into_iter().take(done) {
                apply_change(&mut found, change);
            }
            assert_eq!(changes(&found, &hosts).len(), all - done);
        }
    }

    #[test]
    fn who_is_shut_out_goes_and_what_others_set_up_stays() {
        let mut found = Found::default();
        changes(&found, &hosts("a1\na2")).into_iter().for_each(|change| apply_change(&mut found, change));
        found.users.insert("backup".to_owned(), vec!["root".to_owned()]);
        found.granted.as_mut().unwrap().push(Range::prefix("lab/"));
        assert_eq!(said(&found, &hosts("a1\na2 revoked")), ["node:a2 is removed"]);
    }

    #[test]
    fn the_shared_user_and_those_of_former_nodes_go() {
        let [one, two] = ["one", "two"].map(|name| name.parse::<model::NodeName>().unwrap());
        let before =
            [ChartUser::Shared, ChartUser::Node(one.clone()), ChartUser::Node(two.clone()), ChartUser::Placer(two)];
        let mut found = Found::default();
        changes(&found, &Users::of_chart(before)).into_iter().for_each(|change| apply_change(&mut found, change));
        assert_eq!(found.users["k8s-placer:two"], ["causeway:members"]);
        found.users.insert("backup".to_owned(), vec!["root".to_owned()]);
        let expected = ["k8s-node:two is removed", "k8s-placer:two is removed", "node:causeway is removed"];
        assert_eq!(said(&found, &Users::of_chart([ChartUser::Node(one)])), expected);
    }
}
