//! What is copied of one resource, and the state of its canary.

use std::hash::RandomState;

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
    /// Of these, how many were beyond the quota.
    pub(super) beyond: usize,
}

/// The state of a canary, the key that tells readers that all keys of its resource are there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Canary {
    /// The list of the resource is not complete yet.
    Unlisted,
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
            beyond: 0,
        }
    }

    /// The key of this name in our store.
    pub(super) fn key(&self, name: &str) -> Bytes {
        [self.prefix.as_bytes(), name.as_bytes()].concat().into()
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
