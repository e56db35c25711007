//! Who sends a request: as the connection tells it, and as the log stores it.

use std::sync::Arc;

use crate::core::entry::Entry;

/// Auth revision in log entries of the store itself.
const STORE: i64 = -1;
const NOBODY: i64 = 0;

/// Who sends a request, according to the connection and its headers. The state decides whether that is valid.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum Caller {
    #[default]
    Anonymous,
    /// Sent a token that is unknown or expired.
    BadToken,
    User {
        name: Arc<str>,
        proof: Proof,
    },
}

/// How the user authenticated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Proof {
    /// The common name of a verified certificate.
    Certificate,
    /// A token, issued for the password of this revision.
    Token { credential: u64 },
    /// A signed token (JWT) with a revision of the permissions.
    Signed { revision: u64 },
}

/// The identity under which an operation is executed, and the revision of its permissions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum Principal {
    /// The store itself, for lease expiries, alarms and automatic compaction.
    Store,
    /// Also used for all callers while authentication is disabled.
    #[default]
    Anonymous,
    User {
        name: Arc<str>,
        revision: u64,
    },
}

// === impl Caller ===

impl Caller {
    pub(crate) fn name(&self) -> Option<&str> {
        match self {
            Self::User { name, .. } => Some(name),
            Self::Anonymous | Self::BadToken => None,
        }
    }
}

// === impl Principal ===

impl Principal {
    pub(crate) fn name(&self) -> &str {
        match self {
            Self::User { name, .. } => name,
            Self::Store | Self::Anonymous => "",
        }
    }

    /// The same principal at the current revision. A watch that was permitted by an old signed token thus continues
    /// while its user may read the keys.
    pub(crate) fn at(self, now: u64) -> Self {
        match self {
            Self::User { name, .. } => Self::User { name, revision: now },
            Self::Store | Self::Anonymous => self,
        }
    }

    /// The auth revision for a log entry.
    pub(crate) fn revision(&self) -> i64 {
        match self {
            Self::Store => STORE,
            Self::Anonymous => NOBODY,
            Self::User { revision, .. } => *revision as i64,
        }
    }

    pub(crate) fn of(entry: &Entry) -> Self {
        match entry.auth_revision {
            STORE => Self::Store,
            NOBODY => Self::Anonymous,
            revision => Self::User { name: entry.principal.as_str().into(), revision: revision as u64 },
        }
    }
}
