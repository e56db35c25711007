//! Gives numbers to sets of labels. A set keeps its number across a restart. A released number is used again only after
//! all others, because existing connections in the kernel may still refer to it.

use std::collections::{BTreeMap, BTreeSet};

use model::{IdentityScope, Label, Labels, NumericIdentity, ReservedIdentity};

/// The number of identities; 0 is not used.
const NUMBERS: u32 = (1 << 24) - 1;

#[derive(Debug, Default)]
pub(super) struct Numbers {
    held: BTreeMap<Labels, Held>,
    /// The numbers in use, without their scope.
    taken: BTreeSet<u32>,
    /// The number that was assigned last.
    last: u32,
}

#[derive(Debug)]
struct Held {
    identity: NumericIdentity,
    users: usize,
}

impl Numbers {
    /// The numbers of the previous run. They have no users yet.
    pub(super) fn restored(held: impl IntoIterator<Item = (Labels, NumericIdentity)>) -> Self {
        let mut numbers = Self::default();
        for (labels, identity) in held {
            let number = identity.get() & NUMBERS;
            if identity == scoped(&labels, number) && number > 0 && numbers.taken.insert(number) {
                numbers.last = numbers.last.max(number);
                numbers.held.insert(labels, Held { identity, users: 0 });
            }
        }
        numbers
    }

    pub(super) fn held(&self) -> impl Iterator<Item = (&Labels, NumericIdentity)> {
        self.held.iter().map(|(labels, held)| (labels, held.identity))
    }

    /// Adds a user. Returns the identity, and whether it is new; `None` if all numbers are in use.
    pub(super) fn acquire(&mut self, labels: &Labels) -> Option<(NumericIdentity, bool)> {
        if let Some(held) = self.held.get_mut(labels) {
            held.users += 1;
            return Some((held.identity, false));
        }
        self.last = (self.last + 1..=NUMBERS).chain(1..=self.last).find(|number| !self.taken.contains(number))?;
        self.taken.insert(self.last);
        let identity = scoped(labels, self.last);
        self.held.insert(labels.clone(), Held { identity, users: 1 });
        Some((identity, true))
    }

    pub(super) fn release(&mut self, labels: &Labels) {
        if let Some(held) = self.held.get_mut(labels) {
            held.users -= 1;
        }
    }

    /// Frees the number of these labels if they have no users, and returns it.
    pub(super) fn free(&mut self, labels: &Labels) -> Option<NumericIdentity> {
        let identity = self.held.get(labels).filter(|held| held.users == 0)?.identity;
        self.held.remove(labels);
        self.taken.remove(&(identity.get() & NUMBERS));
        Some(identity)
    }
}

fn scoped(labels: &Labels, number: u32) -> NumericIdentity {
    let is_node = labels.get(Some(Label::RESERVED), ReservedIdentity::RemoteNode.name()).is_some();
    NumericIdentity::local(if is_node { IdentityScope::RemoteNode } else { IdentityScope::Cidr }, number)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SCOPE: u32 = 1 << 24;

    fn labels(number: u32) -> Labels {
        format!("cidr:{number}.0.0.0/8").parse().into_iter().collect()
    }

    #[test]
    fn numbers_of_another_scope_and_numbers_given_twice_are_not_restored() {
        let held = [7, SCOPE, SCOPE | 5, SCOPE | 5, 2 << 24 | 6].into_iter().zip(1..);
        let numbers = Numbers::restored(held.map(|(number, at)| (labels(at), NumericIdentity::new(number))));
        assert_eq!(numbers.held().count(), 1);
    }

    #[test]
    fn after_the_last_number_the_first_free_one_is_given_and_then_none() {
        let mut numbers = Numbers { last: NUMBERS - 1, taken: (2..NUMBERS).collect(), ..Numbers::default() };
        let given = [1, 2, 3].map(|at| numbers.acquire(&labels(at)).map(|(identity, _)| identity.get() - SCOPE));
        assert_eq!(given, [Some(NUMBERS), Some(1), None]);
    }
}
