//! Decides whether a pod may run the member that the record has for its node.

use std::net::IpAddr;

use super::record::Member;

/// What the node's data directory has, compared with the recorded member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Data {
    /// Whatever it has is of an earlier member.
    Earlier,
    Missing,
    /// The member has stopped for good.
    Retired,
    Damaged,
    Own,
    /// Its own, from before the record's other voters had their votes. It would lead without them.
    Outgrown,
    /// A copy of another member's, which must not overrule the store.
    Foreign,
    /// Somebody has restored a snapshot in its place.
    Restored,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Standing {
    Runs,
    /// The placer must replace the member, or go on from its disk.
    Lost,
    /// The placer must found the store anew with this member.
    ReplacesStore,
}

impl Standing {
    pub(super) fn of(recorded: &Member, data: Data, address: IpAddr) -> Self {
        let has_moved = recorded.id.is_some() && recorded.address != Some(address);
        match data {
            Data::Restored => Self::ReplacesStore,
            _ if has_moved || recorded.loss.is_some() => Self::Lost,
            Data::Retired | Data::Damaged | Data::Outgrown | Data::Foreign => Self::Lost,
            Data::Earlier | Data::Missing if recorded.role.is_some() => Self::Lost,
            Data::Earlier | Data::Missing | Data::Own => Self::Runs,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::record::{Loss, Role};
    use super::*;

    #[test]
    fn a_member_that_has_run_needs_its_own_data_and_address() {
        let (here, there) = (IpAddr::from([192, 0, 2, 1]), IpAddr::from([192, 0, 2, 2]));
        let new = Member::default();
        let voter = Member { id: Some(1), role: Some(Role::Voter), address: Some(here), ..Member::default() };
        let lost = Member { loss: Some(Loss::Mismatch), ..voter.clone() };
        for (member, data, address, expected) in [
            (&new, Data::Earlier, here, Standing::Runs),
            (&new, Data::Missing, here, Standing::Runs),
            (&new, Data::Retired, here, Standing::Lost),
            (&voter, Data::Own, here, Standing::Runs),
            (&voter, Data::Own, there, Standing::Lost),
            (&voter, Data::Earlier, here, Standing::Lost),
            (&voter, Data::Missing, here, Standing::Lost),
            (&voter, Data::Damaged, here, Standing::Lost),
            (&voter, Data::Outgrown, here, Standing::Lost),
            (&voter, Data::Foreign, here, Standing::Lost),
            (&voter, Data::Restored, there, Standing::ReplacesStore),
            (&voter, Data::Restored, here, Standing::ReplacesStore),
            (&lost, Data::Own, here, Standing::Lost),
        ] {
            assert_eq!(Standing::of(member, data, address), expected, "{member:?} with {data:?}");
        }
    }
}
