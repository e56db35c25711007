//! A log entry: the request, who sent it, and every value that was chosen before it was proposed (such as a lease ID).
//! Applying an entry needs no other input.
//!
//! ```text
//!  format 1 | kind 1 | request id 8 | auth revision 8 | chosen 8 | principal: length 2, name | request as it came
//! ```
//! Numbers are little-endian. The request is stored as the client encoded it.

use std::borrow::Cow;

use bytes::Bytes;

const FORMAT: u8 = 1;
const FIXED: usize = 1 + 1 + 8 + 8 + 8 + 2;

/// The type of the request. The numbers are part of the log format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Kind {
    Put = 1,
    DeleteRange = 2,
    Txn = 3,
    Compact = 4,
    /// `chosen` is the lease ID.
    LeaseGrant = 5,
    LeaseRevoke = 6,
    /// `chosen` is the term of the leader that saw the leases expire. The request is a list of lease IDs of 8 bytes
    /// each.
    ///
    /// With the term negated, the entry notes remaining times instead: the applied index at which they were measured,
    /// then pairs of ID and seconds. Releases up to 0.2.0 skip it as an expiry of another term, so they can still open
    /// the log of a single member.
    LeaseExpire = 7,
    /// `chosen` is 1 if the store raises NOSPACE for its quota.
    Alarm = 8,
    AuthEnable = 9,
    AuthDisable = 10,
    /// Contains the password as a hash, like `UserChangePassword`.
    UserAdd = 11,
    UserDelete = 12,
    UserChangePassword = 13,
    UserGrantRole = 14,
    UserRevokeRole = 15,
    RoleAdd = 16,
    RoleDelete = 17,
    RoleGrantPermission = 18,
    RoleRevokePermission = 19,
    Member = 20,
    /// Every member computes a hash of its state. There is no request.
    Hash = 21,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) kind: Kind,
    /// Identifies the waiting request, as long as the process lives that proposed the entry.
    pub(crate) id: u64,
    /// Revision of the permissions that the request was checked against; 0 while authentication is disabled, -1 for the
    /// store itself.
    pub(crate) auth_revision: i64,
    pub(crate) chosen: i64,
    pub(crate) principal: String,
    pub(crate) request: Bytes,
}

/// Why an entry cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum EntryError {
    #[error("an entry of {0} bytes is too short")]
    Short(usize),
    #[error("an entry has format {0}, and this version reads format {FORMAT}: run the version that wrote it")]
    Format(u8),
    #[error("an entry is of unknown kind {0}: run the version that wrote it")]
    Kind(u8),
    #[error("the principal of an entry is not text")]
    Principal,
    #[error("a change of members does not decode")]
    Change,
}

/// raft's change of its configuration, whose context is an entry.
#[derive(prost::Message)]
struct ConfChange {
    #[prost(bytes = "vec", tag = "4")]
    context: Vec<u8>,
}

/// The encoded [`Entry`] in an entry of raft. It is empty in the one that a new leader appends.
pub(crate) fn payload(entry: &raft::eraftpb::Entry) -> Result<Cow<'_, [u8]>, EntryError> {
    if entry.entry_type() == raft::eraftpb::EntryType::EntryNormal {
        return Ok(Cow::Borrowed(&entry.data));
    }
    let change = <ConfChange as prost::Message>::decode(&entry.data[..]);
    change.map(|change| Cow::Owned(change.context)).map_err(|_| EntryError::Change)
}

// === impl Entry ===

impl Entry {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut data = Vec::with_capacity(FIXED + self.principal.len() + self.request.len());
        data.extend([FORMAT, self.kind as u8]);
        data.extend(self.id.to_le_bytes());
        data.extend(self.auth_revision.to_le_bytes());
        data.extend(self.chosen.to_le_bytes());
        data.extend((self.principal.len() as u16).to_le_bytes());
        data.extend(self.principal.as_bytes());
        data.extend(&self.request);
        data
    }

    /// # Errors
    /// When the bytes are not an entry that this version can read.
    pub(crate) fn decode(data: &[u8]) -> Result<Self, EntryError> {
        let short = EntryError::Short(data.len());
        let (fixed, rest) = data.split_at_checked(FIXED).ok_or(short)?;
        if fixed[0] != FORMAT {
            return Err(EntryError::Format(fixed[0]));
        }
        let kind = Kind::try_from(fixed[1])?;
        let word = |at: usize| u64::from_le_bytes(std::array::from_fn(|i| fixed[at + i]));
        let length = usize::from(u16::from_le_bytes([fixed[26], fixed[27]]));
        let (principal, request) = rest.split_at_checked(length).ok_or(EntryError::Short(data.len()))?;
        Ok(Self {
            kind,
            id: word(2),
            auth_revision: word(10) as i64,
            chosen: word(18) as i64,
            principal: std::str::from_utf8(principal).map_err(|_| EntryError::Principal)?.to_owned(),
            request: Bytes::copy_from_slice(request),
        })
    }

    pub(crate) fn is_of_kind(data: &[u8], kind: Kind) -> bool {
        data.get(1) == Some(&(kind as u8))
    }

    /// Reads only the request ID, to find the waiting request without decoding the entry.
    pub(crate) fn peek_id(data: &[u8]) -> Option<u64> {
        let bytes = data.get(2..10)?;
        Some(u64::from_le_bytes(std::array::from_fn(|i| bytes[i])))
    }
}

// === impl Kind ===

impl TryFrom<u8> for Kind {
    type Error = EntryError;

    fn try_from(number: u8) -> Result<Self, EntryError> {
        Ok(match number {
            1 => Self::Put,
            2 => Self::DeleteRange,
            3 => Self::Txn,
            4 => Self::Compact,
            5 => Self::LeaseGrant,
            6 => Self::LeaseRevoke,
            7 => Self::LeaseExpire,
            8 => Self::Alarm,
            9 => Self::AuthEnable,
            10 => Self::AuthDisable,
            11 => Self::UserAdd,
            12 => Self::UserDelete,
            13 => Self::UserChangePassword,
            14 => Self::UserGrantRole,
            15 => Self::UserRevokeRole,
            16 => Self::RoleAdd,
            17 => Self::RoleDelete,
            18 => Self::RoleGrantPermission,
            19 => Self::RoleRevokePermission,
            20 => Self::Member,
            21 => Self::Hash,
            _ => return Err(EntryError::Kind(number)),
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn what_was_written_is_read(id: u64, auth: i64, chosen: i64, kind in 1u8..=21, who in "[a-z]{0,9}", request: Vec<u8>) {
            let entry = Entry {
                kind: Kind::try_from(kind).unwrap(),
                id,
                auth_revision: auth,
                chosen,
                principal: who,
                request: request.into(),
            };
            let data = entry.encode();
            prop_assert_eq!(Entry::peek_id(&data), Some(id));
            prop_assert_eq!(Entry::decode(&data).unwrap(), entry);
        }

        #[test]
        fn any_bytes_are_an_entry_or_an_error(data: Vec<u8>) {
            let _ = Entry::decode(&data);
        }
    }

    #[test]
    fn another_format_is_refused_by_number() {
        let mut data = vec![0; FIXED];
        data[0] = 2;
        assert_eq!(Entry::decode(&data), Err(EntryError::Format(2)));
    }
}
