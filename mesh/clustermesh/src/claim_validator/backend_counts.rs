//! How many backends a cluster has, to bound their sum.

use std::collections::BTreeMap;

use model::ServiceName;

/// What has backends: a service, or one of its slices.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum BackendOwner {
    Service(ServiceName),
    Slice(ServiceName),
}

#[derive(Default)]
pub(super) struct BackendCounts {
    counts: BTreeMap<BackendOwner, usize>,
    total: usize,
}

// === impl BackendCounts ===

impl BackendCounts {
    pub(super) fn total(&self) -> usize {
        self.total
    }

    /// Sets a count, unless the sum would be too large.
    pub(super) fn take(&mut self, owner: &BackendOwner, count: usize, limit: usize) -> bool {
        let had = self.counts.get(owner).copied().unwrap_or_default();
        let total = self.total - had + count;
        if total > limit {
            return false;
        }
        self.total = total;
        self.counts.insert(owner.clone(), count);
        true
    }

    pub(super) fn remove(&mut self, name: &ServiceName) {
        for owner in [BackendOwner::Service(name.clone()), BackendOwner::Slice(name.clone())] {
            self.total -= self.counts.remove(&owner).unwrap_or_default();
        }
    }

    pub(super) fn forget(&mut self, gone: impl Fn(&BackendOwner) -> bool) {
        self.counts.retain(|owner, _| !gone(owner));
        self.total = self.counts.values().sum();
    }
}
