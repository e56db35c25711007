//! What a version has beside its revision and its value. It stands before the value in a few bytes, and takes none if the revision tells it.

use prost::encoding::{decode_varint, encode_varint};

/// Three varints.
pub(super) const MAX_BYTES: usize = 30;

/// All are 0 for a deletion.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Details {
    pub(crate) created: i64,
    pub(crate) version: i64,
    pub(crate) lease: i64,
}

impl Details {
    /// Those of a deletion, or of a new key without a lease.
    pub(super) fn implied(revision: i64, is_delete: bool) -> Self {
        if is_delete {
            Self { created: 0, version: 0, lease: 0 }
        } else {
            Self { created: revision, version: 1, lease: 0 }
        }
    }

    /// Any numbers come back, since an imported file may have any.
    pub(super) fn encode(self, revision: i64, buffer: &mut [u8; MAX_BYTES]) -> &[u8] {
        let mut free = &mut buffer[..];
        for number in [revision.wrapping_sub(self.created), self.version, self.lease] {
            encode_varint(number.cast_unsigned(), &mut free);
        }
        let len = MAX_BYTES - free.len();
        &buffer[..len]
    }

    /// Also returns what follows them.
    pub(super) fn decode(revision: i64, mut piece: &[u8]) -> (Self, &[u8]) {
        let mut next = || decode_varint(&mut piece).expect("`encode` has written it").cast_signed();
        let details = Self { created: revision.wrapping_sub(next()), version: next(), lease: next() };
        (details, piece)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_numbers_come_back() {
        let numbers = [i64::MIN, -1, 0, 1, 127, 128, i64::MAX];
        for (revision, number) in numbers.iter().flat_map(|revision| numbers.map(|number| (*revision, number))) {
            let details = Details { created: number, version: !number, lease: number };
            let piece = [details.encode(revision, &mut [0; MAX_BYTES]), b"value"].concat();
            assert_eq!(Details::decode(revision, &piece), (details, &b"value"[..]));
        }
    }
}
