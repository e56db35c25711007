//! Counts what Secrets and named listeners add to the resources of each namespace. That is known only once those are made.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tables::{Alarm, NamespaceLimit};

use super::Owner;

#[derive(Default)]
pub(super) struct References {
    shares: BTreeMap<Owner, (Arc<str>, usize)>,
    taken: BTreeMap<Arc<str>, usize>,
    /// Those that did not fit, with their namespaces and what they need.
    beyond: BTreeMap<Owner, (Arc<str>, usize)>,
}

impl References {
    /// Replaces the share of an owner, and returns whether it fits.
    pub(super) fn take(
        &mut self,
        owner: &Owner,
        namespace: Option<&Arc<str>>,
        bytes: usize,
        limit: NamespaceLimit,
    ) -> bool {
        self.beyond.remove(owner);
        if let Some((namespace, bytes)) = self.shares.remove(owner) {
            self.taken.entry(Arc::clone(&namespace)).and_modify(|taken| *taken -= bytes);
            if self.taken.get(&namespace) == Some(&0) {
                self.taken.remove(&namespace);
            }
        }
        let Some(namespace) = namespace.filter(|_| bytes > 0).cloned() else { return true };
        let fits = self.has_room(&namespace, bytes, limit);
        if fits {
            *self.taken.entry(Arc::clone(&namespace)).or_default() += bytes;
        }
        if fits { &mut self.shares } else { &mut self.beyond }.insert(owner.clone(), (namespace, bytes));
        fits
    }

    /// Those that would fit now, each by itself.
    pub(super) fn with_room(&self, limit: NamespaceLimit) -> impl Iterator<Item = Owner> + '_ {
        let fitting = self.beyond.iter().filter(move |(_, (namespace, bytes))| self.has_room(namespace, *bytes, limit));
        fitting.map(|(owner, _)| owner.clone())
    }

    pub(super) fn alarms(&self, limit: NamespaceLimit) -> impl Iterator<Item = Alarm> {
        let NamespaceLimit { mebibytes, is_enforced } = limit;
        let result = if is_enforced { "serve nothing" } else { "will serve nothing with newer defaults" };
        let namespaces: BTreeSet<_> = self.beyond.values().map(|(namespace, _)| namespace).collect();
        namespaces.into_iter().map(move |namespace| {
            let message = format!(
                "some rules or objects of {namespace} {result}, because the Secrets and listeners that they name would take more than \
                 {mebibytes} MiB of Envoy: trust fewer authorities, name them less often, or raise --envoy-namespace-limit"
            );
            Alarm::notice(format!("envoy/limit/{namespace}"), message)
        })
    }

    fn has_room(&self, namespace: &str, bytes: usize, limit: NamespaceLimit) -> bool {
        self.taken.get(namespace).copied().unwrap_or_default().saturating_add(bytes) <= limit.bytes()
    }
}
