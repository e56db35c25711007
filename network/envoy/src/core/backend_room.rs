//! Limits the backends of a namespace's clusters. Their number is known only on the node, and grows with the product of both.

use std::collections::BTreeMap;
use std::sync::Arc;

use tables::{Alarm, NamespaceLimit};

#[derive(Default)]
pub(super) struct BackendRoom {
    /// For each namespace with too many: what one of its clusters may have.
    most: BTreeMap<Arc<str>, usize>,
}

impl BackendRoom {
    /// Takes the number of backends of each of the namespace's clusters. Returns whether what they may have has changed.
    pub(super) fn handle(&mut self, namespace: &Arc<str>, counts: Vec<usize>, limit: NamespaceLimit) -> bool {
        let most = fair_limit(counts, limit.bytes() / xds::PER_BACKEND);
        let before = match most {
            Some(most) => self.most.insert(Arc::clone(namespace), most),
            None => self.most.remove(namespace),
        };
        before != most
    }

    pub(super) fn limited(&self) -> impl Iterator<Item = &Arc<str>> {
        self.most.keys()
    }

    pub(super) fn most(&self, namespace: Option<&Arc<str>>, limit: NamespaceLimit) -> usize {
        namespace.filter(|_| limit.is_enforced).and_then(|it| self.most.get(it)).copied().unwrap_or(usize::MAX)
    }

    pub(super) fn alarms(&self, limit: NamespaceLimit) -> impl Iterator<Item = Alarm> {
        let result = if limit.is_enforced { "get" } else { "will with newer defaults get" };
        self.most.iter().map(move |(namespace, most)| {
            let message = format!(
                "the clusters of {namespace} {result} at most {most} backends each, because all would take more than {} MiB of \
                 Envoy: use fewer clusters, or raise --envoy-namespace-limit",
                limit.mebibytes
            );
            Alarm::notice(format!("envoy/backends/{namespace}"), message)
        })
    }
}

/// The highest limit for each count with which their sum fits, and at least 1. `None` if all fit.
fn fair_limit(mut counts: Vec<usize>, mut room: usize) -> Option<usize> {
    counts.sort_unstable();
    for (position, count) in counts.iter().enumerate() {
        let share = room / (counts.len() - position);
        if *count > share {
            return Some(share.max(1));
        }
        room -= count;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::fair_limit;

    #[test]
    fn only_the_largest_clusters_lose_backends() {
        assert_eq!(fair_limit(vec![50, 2, 48], 100), None);
        assert_eq!(fair_limit(vec![500, 2, 60], 100), Some(49));
        assert_eq!(fair_limit(vec![3; 200], 100), Some(1));
    }
}
