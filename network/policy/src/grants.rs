//! Terms that peers share. An entry with 1,000 peers and 1,000 ports is stored as 1,000 references to one list of ports.
//!
//! Equal lists are one list, so they are compared by their address.

use std::collections::HashSet;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::Arc;

use crate::resolved_rules::{Term, TermPorts};

/// The terms of one entry of a rule.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct Grant {
    terms: Vec<Term>,
    steps: usize,
}

/// The grants of all entries that name one selector.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct Grants {
    all: Vec<Shared<Grant>>,
    /// The work of making rows of them.
    pub(crate) steps: usize,
    /// Whether the rows depend on the named ports of the peer.
    pub(crate) names_ports: bool,
}

/// A value of a [`Pool`].
#[derive(Debug)]
pub(crate) struct Shared<T>(Arc<T>);

/// The grants of all sets.
#[derive(Default)]
pub(crate) struct Pool {
    single: HashSet<Arc<Grant>>,
    joined: HashSet<Arc<Grants>>,
}

// === impl Pool ===

impl Pool {
    pub(crate) fn grant(&mut self, terms: Vec<Term>) -> Shared<Grant> {
        let steps = terms.iter().map(Term::steps).sum();
        share(&mut self.single, Grant { terms, steps })
    }

    pub(crate) fn join(&mut self, all: Vec<Shared<Grant>>) -> Shared<Grants> {
        let all = distinct(all);
        // The terms of a grant all have names of ports, or none has.
        let names_ports = all.iter().any(|it| matches!(it.terms[..], [Term { ports: TermPorts::OfPeer(..), .. }, ..]));
        let steps = all.iter().map(|grant| grant.steps).sum();
        share(&mut self.joined, Grants { all, steps, names_ports })
    }

    /// Drops what no set uses.
    pub(crate) fn sweep(&mut self) {
        self.joined.retain(|grants| Arc::strong_count(grants) > 1);
        self.single.retain(|grant| Arc::strong_count(grant) > 1);
    }
}

fn share<T: Eq + Hash>(known: &mut HashSet<Arc<T>>, value: T) -> Shared<T> {
    Shared(known.get(&value).cloned().unwrap_or_else(|| {
        let value = Arc::new(value);
        known.insert(Arc::clone(&value));
        value
    }))
}

/// Each value once, in an order that makes equal sets equal lists.
pub(crate) fn distinct<T>(mut values: Vec<Shared<T>>) -> Vec<Shared<T>> {
    values.sort_unstable_by_key(|value| Arc::as_ptr(&value.0));
    values.dedup();
    values
}

// === impl Grants ===

impl Grants {
    pub(crate) fn terms(&self) -> impl Iterator<Item = &Term> {
        self.all.iter().flat_map(|grant| &grant.terms)
    }
}

// === impl Shared ===

impl<T> Clone for Shared<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> PartialEq for Shared<T> {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl<T> Eq for Shared<T> {}

impl<T> Hash for Shared<T> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        Arc::as_ptr(&self.0).hash(state);
    }
}

impl<T> Deref for Shared<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}
