//! What can be broken, and how.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// How long a pause or a cut lasts unless something else is said.
pub(crate) const DEFAULT_TIME: Duration = Duration::from_secs(20);
pub(crate) const MAX_TIME: Duration = Duration::from_secs(600);

/// One of Causeway's processes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Component {
    Agent,
    Operator,
    Store,
    ApiServer,
    Mirror,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    Kill,
    Pause,
    /// Drops the packets of its ports.
    Cut,
    /// Deletes the store's keys that agents and operator write.
    Wipe,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Target {
    Agent,
    Operator,
    StoreMember,
    Store,
    Apiserver,
    Mirror,
    /// Between the two clusters.
    Link,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Fault {
    pub(crate) action: Action,
    pub(crate) target: Target,
    /// Zero for a kill and a wipe.
    pub(crate) time: Duration,
    /// The first cluster if none is named.
    pub(crate) cluster: Option<String>,
    pub(crate) node: Option<String>,
}

// === impl Component ===

impl fmt::Display for Component {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Agent => "agent",
            Self::Operator => "operator",
            Self::Store => "store",
            Self::ApiServer => "clustermesh API server",
            Self::Mirror => "mirror",
        })
    }
}

// === impl Action ===

impl Action {
    pub(crate) fn lasts(self) -> bool {
        matches!(self, Self::Pause | Self::Cut)
    }

    /// What it can be done to, as a file says it; `None` if `target` is among that.
    pub(crate) fn instead_of(self, target: Target) -> Option<&'static str> {
        match (self, target) {
            (Self::Kill | Self::Pause, Target::Link) => {
                Some("agent, operator, store-member, store, apiserver or mirror")
            }
            (Self::Cut, Target::Agent | Target::Operator | Target::Mirror) => {
                Some("store-member, store, apiserver or link")
            }
            (Self::Wipe, target) if target != Target::Store => Some("store"),
            _ => None,
        }
    }
}

// === impl Target ===

impl Target {
    pub(crate) fn component(self) -> Option<Component> {
        match self {
            Self::Agent => Some(Component::Agent),
            Self::Operator => Some(Component::Operator),
            Self::StoreMember | Self::Store => Some(Component::Store),
            Self::Apiserver => Some(Component::ApiServer),
            Self::Mirror => Some(Component::Mirror),
            Self::Link => None,
        }
    }

    /// Whether it is one process, and not all replicas.
    pub(crate) fn is_one(self) -> bool {
        matches!(self, Self::Agent | Self::StoreMember)
    }
}

// === impl Fault ===

impl Fault {
    pub(crate) const fn new(action: Action, target: Target, time: Duration) -> Self {
        Self { action, target, time, cluster: None, node: None }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let target = match self.target {
            Target::Agent => "an agent",
            Target::Operator => "the operator",
            Target::StoreMember => "a member of the store",
            Target::Store => "the whole store",
            Target::Apiserver => "the clustermesh API server",
            Target::Mirror => "the mirror",
            Target::Link => "the link between the clusters",
        };
        match self.action {
            Action::Kill => write!(f, "kill {target}"),
            Action::Pause => write!(f, "pause {target} for {:?}", self.time),
            Action::Cut if self.target == Target::Link => write!(f, "cut {target} for {:?}", self.time),
            Action::Cut => write!(f, "cut off {target} for {:?}", self.time),
            Action::Wipe => f.write_str("DELETE all keys below cilium/ in the store"),
        }
    }
}
