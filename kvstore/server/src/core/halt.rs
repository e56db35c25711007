//! Why a member must stop.

use super::{
    entry::{EntryError, Kind},
    message::Progress,
};

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Halt {
    #[error("entry {0} is committed, but missing in the log")]
    Missing(u64),
    #[error("entry {index} of the log cannot be applied: {error}")]
    Entry { index: u64, error: EntryError },
    #[error("entry {index} of the log cannot be applied: its {kind:?} request: {error}")]
    Request { index: u64, kind: Kind, error: prost::DecodeError },
    #[error("a change of members cannot be applied: {0}")]
    Members(String),
    #[error(
        "this member was removed from its cluster; to join again, add it as a new member and empty its data directory"
    )]
    Removed,
    /// Its vote could elect a leader that lacks acknowledged writes.
    #[error(
        "this member has lost data: member {witness:x} has seen it at term {} and entry {}, and its log ends at term {} \
         and entry {}; remove member {member:x} from the cluster, add it as a new one, and empty its data directory",
        had.term, had.index, has.term, has.index
    )]
    LostData { member: u64, witness: u64, had: Progress, has: Progress },
    #[error(
        "this member has lost data: its own is from before its cluster had other members, such as {witness:x}; remove member \
         {member:x} from the cluster, add it as a new one, and empty its data directory"
    )]
    ForgottenMembers { member: u64, witness: u64 },
    #[error(
        "this member has lost data: it is the only voter that it knows, and member {witness:x} has writes that it lacks. If the \
         others have no leader, start one with --force-new-cluster. Then remove member {member:x} from the cluster, add it as a \
         new one, and empty its data directory"
    )]
    OnlyVoterForgot { member: u64, witness: u64 },
    #[error(
        "this member has writes that its leader {leader:x} lacks: a majority of the members was started with older or empty \
         disks, and has gone on without them. To keep those writes, stop all others and start this one with \
         --force-new-cluster. To give them up, remove member {member:x} from the cluster, add it as a new one, and empty \
         its data directory"
    )]
    OtherHistory { member: u64, leader: u64 },
    #[error(
        "this member's cluster was replaced by a recovery: cluster {cluster:x} now runs in the place of member {at:x}; to \
         join it, add this one as a new member there and empty its data directory"
    )]
    Replaced { at: u64, cluster: u64 },
    #[error(
        "this member's cluster was replaced by a recovery that came after its own: cluster {cluster:x} runs at {url}; to join \
         it, add this one as a new member there and empty its data directory"
    )]
    RecoveredAgain { url: String, cluster: u64 },
    #[error(
        "this store has the address of member {member:x} of cluster {cluster:x}, which works, but not its data. To join that cluster, \
         remove that member, add this one as a new one, and empty its data directory. To go on from this data instead, stop the \
         other members for good, and start this one with --force-new-cluster"
    )]
    InPlaceOfMember { member: u64, cluster: u64 },
}

impl Halt {
    /// Whether the member must not start again. Those that know the reason may be away then.
    pub(crate) fn is_final(&self) -> bool {
        matches!(
            self,
            Self::Removed
                | Self::LostData { .. }
                | Self::ForgottenMembers { .. }
                | Self::OnlyVoterForgot { .. }
                | Self::OtherHistory { .. }
                | Self::Replaced { .. }
                | Self::RecoveredAgain { .. }
                | Self::InPlaceOfMember { .. }
        )
    }
}
