//! Audit events: changes of permissions, and refused watches.

use super::{Caller, Failure, entry::Kind};

/// An event for the audit log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Audit {
    /// Users or roles changed. `revision` is that of the permissions after the change.
    Changed { who: String, what: Kind, target: String, revision: u64 },
    /// A watch was refused. The core reports it, because the stream continues and no request fails.
    Refused { caller: Caller, failure: Failure },
}
