//! What is copied of one resource, and the state of its canary.

use std::collections::HashSet;
use std::hash::RandomState;
use std::time::Instant;

use bytes::Bytes;
use kvstore::Revision;
use model::ClusterName;
use wire::Source;
use wire::key::Resource;

use super::fingerprints::Fingerprints;

pub(super) struct Copied {
    pub(super) resource: Resource,
    /// The prefix of its keys in our store.
    pub(super) prefix: String,
    /// The keys that were copied.
    pub(super) written: Fingerprints,
    pub(super) canary: Canary,
    /// Keys that were not copied, since the start.
    pub(super) refused: u64,
    /// Hashes of the cluster's present keys that are not copied, or not whole.
    pub(super) left_out: HashSet<u64>,
    /// Hashes of keys that were copied before our store lost them, and that the cluster has not shown since.
    pub(super) expected: HashSet<u64>,
}

/// The state of a canary, the key that tells readers that all keys of its resource are there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Canary {
    /// The list of the resource is not complete yet.
    Unlisted,
    /// The list lacks keys that are expected. They have until then to come back.
    Doubted(Option<Instant>),
    /// This many changes must be written first.
    Behind(usize),
    /// The canary itself waits to be written.
    Due,
    /// The canary was written at this revision.
    Written(Revision),
}

// === impl Copied ===

impl Copied {
    pub(super) fn new(resource: Resource, cluster: &ClusterName, hasher: RandomState) -> Self {
        Self {
            resource,
            prefix: Source::Cache(cluster).prefix(resource, cluster),
            written: Fingerprints::new(hasher),
            canary: Canary::Unlisted,
            refused: 0,
            left_out: HashSet::new(),
            expected: HashSet::new(),
        }
    }

    /// The key of this name in our store.
    pub(super) fn key(&self, name: &str) -> Bytes {
        [self.prefix.as_bytes(), name.as_bytes()].concat().into()
    }

    /// The cluster has put or deleted this key.
    pub(super) fn note(&mut self, name: &str, is_left_out: bool) {
        // Nearly always there is nothing to look up.
        if !is_left_out && self.left_out.is_empty() && self.expected.is_empty() {
            return;
        }
        let hash = self.written.hash(name);
        if self.expected.remove(&hash) && self.expected.is_empty() {
            self.expected = HashSet::new();
        }
        if is_left_out {
            self.left_out.insert(hash);
        } else {
            self.left_out.remove(&hash);
        }
    }

    /// A change that the canary waits for was written.
    pub(super) fn handle_written(&mut self) {
        if let Canary::Behind(count) = &mut self.canary {
            *count = count.saturating_sub(1);
        }
    }

    /// Whether readers may use this resource.
    pub(super) fn is_synced(&self) -> bool {
        matches!(self.canary, Canary::Written(_))
    }
}
