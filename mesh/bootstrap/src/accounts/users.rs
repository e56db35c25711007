//! Who may use the store, and who no longer.

use std::collections::{BTreeMap, BTreeSet};

use model::NodeName;
use wire::access;

use super::user;
use crate::hosts::Hosts;

/// The one host of a chart whose nodes share a certificate.
const SHARED: &str = "node:causeway";
const NODE_PREFIX: &str = "k8s-node:";
const PLACER_PREFIX: &str = "k8s-placer:";

/// The users that the store should have, beside root and those that others have added.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Users {
    /// Each with its role.
    pub(super) admitted: BTreeMap<String, &'static str>,
    revoked: BTreeSet<String>,
    /// Users with these prefixes are removed unless they are admitted.
    own_prefixes: &'static [&'static str],
}

/// A user of the store in a cluster of Kubernetes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ChartUser {
    /// The agent of a node, and the operator or API server that runs there.
    Node(NodeName),
    /// The placer, while it runs on this node.
    Placer(NodeName),
    /// Pods from before each node had its own user.
    Shared,
}

impl ChartUser {
    /// The name of each begins with one of these.
    pub const PREFIXES: [&str; 3] = [NODE_PREFIX, PLACER_PREFIX, SHARED];

    /// The common name of its certificate.
    pub fn name(&self) -> String {
        match self {
            Self::Node(node) => format!("{NODE_PREFIX}{node}"),
            Self::Placer(node) => format!("{PLACER_PREFIX}{node}"),
            Self::Shared => SHARED.to_owned(),
        }
    }

    fn role(&self) -> &'static str {
        match self {
            Self::Node(_) | Self::Shared => access::HOST,
            Self::Placer(_) => access::MEMBERS,
        }
    }
}

impl Users {
    /// These users, and no others of their kinds.
    pub fn of_chart(users: impl IntoIterator<Item = ChartUser>) -> Self {
        Self {
            admitted: users.into_iter().map(|user| (user.name(), user.role())).collect(),
            revoked: [SHARED.to_owned()].into(),
            own_prefixes: &[NODE_PREFIX, PLACER_PREFIX],
        }
    }

    pub(super) fn of_hosts(hosts: &Hosts) -> Self {
        Self {
            admitted: hosts.those(true).map(|host| (user(host), access::HOST)).collect(),
            revoked: hosts.those(false).map(user).collect(),
            own_prefixes: &[],
        }
    }

    pub(super) fn has_role(&self, role: &str) -> bool {
        self.admitted.values().any(|given| *given == role)
    }

    pub(super) fn must_go(&self, name: &str) -> bool {
        let is_ours = self.revoked.contains(name) || self.own_prefixes.iter().any(|prefix| name.starts_with(prefix));
        is_ours && !self.admitted.contains_key(name)
    }
}
