//! An inner node of the index. A search in it compares numbers, which lie side by side: in a large store, each name that it had to look
//! up would cost two misses of the processor's cache.

use crate::core::name::{Name, common_len};

#[derive(Debug, Default)]
pub(super) struct Inner {
    children: Vec<Child>,
    /// What all separators begin with.
    prefix: Box<[u8]>,
    /// The bytes after that, of each child but the first.
    heads: Vec<u32>,
}

#[derive(Debug)]
pub(super) struct Child {
    pub(super) node: u32,
    /// No key in the child is smaller, and all before it are. That of a node's first child does not count.
    pub(super) separator: Box<[u8]>,
    pub(super) live: u32,
}

impl Inner {
    pub(super) fn new(children: Vec<Child>) -> Self {
        let mut inner = Self { children, ..Self::default() };
        inner.edit(|_| ());
        inner
    }

    pub(super) fn children(&self) -> &[Child] {
        &self.children
    }

    pub(super) fn into_children(self) -> Vec<Child> {
        self.children
    }

    pub(super) fn live(&self) -> u32 {
        self.children.iter().map(|child| child.live).sum()
    }

    pub(super) fn live_mut(&mut self, at: usize) -> &mut u32 {
        &mut self.children[at].live
    }

    /// Adds or removes children.
    pub(super) fn edit<T>(&mut self, change: impl FnOnce(&mut Vec<Child>) -> T) -> T {
        let result = change(&mut self.children);
        let separated = self.children.get(1..).unwrap_or_default();
        if let Some((first, last)) = separated.first().zip(separated.last()) {
            self.prefix = first.separator[..common_len(&first.separator, &last.separator)].into();
        }
        self.heads.clear();
        self.heads.extend(separated.iter().map(|child| head(&child.separator[self.prefix.len()..])));
        result
    }

    /// The place of the child that has this key, or would get it.
    pub(super) fn place_of(&self, key: &[u8]) -> usize {
        let Some(rest) = key.strip_prefix(&*self.prefix) else {
            return if *key < *self.prefix { 0 } else { self.heads.len() };
        };
        let wanted = head(rest);
        let smaller = self.heads.partition_point(|head| *head < wanted);
        let equal = self.heads[smaller..].iter().take_while(|head| **head == wanted).count();
        smaller + self.children[1 + smaller..][..equal].partition_point(|child| *child.separator <= *key)
    }
}

/// The shortest beginning of the upper key that is greater than the lower one.
pub(super) fn separator(lower: Name, upper: Name) -> Box<[u8]> {
    let upper = upper.joined();
    upper[..=lower.common_len(&upper)].into()
}

/// The first bytes, filled up with zeros. Heads that differ are in the order of their keys.
fn head(bytes: &[u8]) -> u32 {
    u32::from_be_bytes(std::array::from_fn(|at| bytes.get(at).copied().unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    use proptest::{
        collection::{btree_set, vec},
        prelude::*,
    };

    use super::*;

    /// Few letters, so that keys share prefixes and heads, and end in zeros.
    fn key() -> impl Strategy<Value = Vec<u8>> {
        vec(prop_oneof![4 => Just(0), 1 => Just(1), 1 => Just(255)], 0..9)
    }

    proptest! {
        #[test]
        fn a_key_belongs_to_the_last_child_that_does_not_begin_after_it(separators in btree_set(key(), 0..6), key in key()) {
            let child = |separator: &Vec<u8>| Child { node: 0, separator: separator[..].into(), live: 0 };
            let inner = Inner::new([&vec![7]].into_iter().chain(&separators).map(child).collect());
            prop_assert_eq!(inner.place_of(&key), separators.iter().filter(|separator| **separator <= key).count());
        }
    }
}
