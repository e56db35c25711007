//! The name of a key, in the two pieces in which the store keeps it.

use std::{borrow::Cow, cmp::Ordering};

/// Names are equal if their bytes are, wherever they are split.
#[derive(Debug, Clone, Copy, Eq)]
pub(crate) struct Name<'a> {
    pub(crate) prefix: &'a [u8],
    pub(crate) rest: &'a [u8],
}

impl<'a> Name<'a> {
    pub(crate) const fn whole(key: &'a [u8]) -> Self {
        Self { prefix: &[], rest: key }
    }

    pub(crate) fn len(self) -> usize {
        self.prefix.len() + self.rest.len()
    }

    pub(crate) fn to_vec(self) -> Vec<u8> {
        [self.prefix, self.rest].concat()
    }

    pub(crate) fn joined(self) -> Cow<'a, [u8]> {
        if self.prefix.is_empty() { self.rest.into() } else { self.to_vec().into() }
    }

    /// The same without an allocation, for a loop.
    pub(crate) fn joined_in<'b>(self, buffer: &'b mut Vec<u8>) -> &'b [u8]
    where
        'a: 'b,
    {
        if self.prefix.is_empty() {
            return self.rest;
        }
        buffer.clear();
        buffer.extend_from_slice(self.prefix);
        buffer.extend_from_slice(self.rest);
        buffer
    }

    pub(crate) fn compare(self, key: &[u8]) -> Ordering {
        after_prefix(self.prefix, key).map_or_else(|order| order, |rest| self.rest.cmp(rest))
    }

    /// The number of bytes with which both begin.
    pub(crate) fn common_len(self, key: &[u8]) -> usize {
        let within_prefix = common_len(self.prefix, key);
        if within_prefix < self.prefix.len() {
            return within_prefix;
        }
        within_prefix + common_len(self.rest, &key[within_prefix..])
    }
}

/// What follows the prefix in a key. If the key begins otherwise: how every name with that prefix compares with it.
pub(crate) fn after_prefix<'a>(prefix: &[u8], key: &'a [u8]) -> Result<&'a [u8], Ordering> {
    if prefix.is_empty() {
        return Ok(key);
    }
    let (head, rest) = key.split_at(prefix.len().min(key.len()));
    match prefix.cmp(head) {
        Ordering::Equal => Ok(rest),
        order => Err(order),
    }
}

pub(crate) fn common_len(a: &[u8], b: &[u8]) -> usize {
    a.iter().zip(b).take_while(|(a, b)| a == b).count()
}

impl Ord for Name<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        if self.prefix.len() > other.prefix.len() {
            return other.cmp(self).reverse();
        }
        let of_rests = |prefix| Name { prefix, rest: other.rest }.compare(self.rest).reverse();
        after_prefix(self.prefix, other.prefix).map_or_else(|order| order, of_rests)
    }
}

impl PartialOrd for Name<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Name<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    fn piece() -> impl Strategy<Value = Vec<u8>> {
        vec(0..2u8, 0..4)
    }

    proptest! {
        #[test]
        fn a_name_is_like_its_bytes(pieces in [piece(), piece(), piece(), piece()]) {
            let name = Name { prefix: &pieces[0], rest: &pieces[1] };
            let other = Name { prefix: &pieces[2], rest: &pieces[3] };
            let (bytes, other_bytes) = (name.to_vec(), other.to_vec());
            prop_assert_eq!(name.cmp(&other), bytes.cmp(&other_bytes));
            prop_assert_eq!(name.compare(&other_bytes), bytes.cmp(&other_bytes));
            prop_assert_eq!(name.common_len(&other_bytes), common_len(&bytes, &other_bytes));
            prop_assert_eq!(name.joined_in(&mut vec![7]).to_vec(), bytes);
        }
    }
}
