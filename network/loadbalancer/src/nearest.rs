//! Selects near backends: those on the client's node, or else those intended for its zone.
//!
//! Follows the topology-aware routing of kube-proxy, including its safeguards. As in Cilium, only active backends
//! count: a node or zone without any is not preferred.

use model::{Backend, BackendState, Prefers};

use crate::Location;

/// Keeps only the near backends, if the service prefers them and there are any.
pub(crate) fn nearest(prefers: Prefers, here: &Location, backends: &mut Vec<Backend>) {
    if !here.follows_topology {
        return;
    }
    let active = |backend: &&Backend| backend.state == BackendState::Active;
    let on_node = |backend: &Backend| backend.state == BackendState::Active && here.hosts(backend);
    if prefers == Prefers::SameNode && backends.iter().any(on_node) {
        backends.retain(on_node);
    } else if let (Prefers::SameNode | Prefers::SameZone, Some(zone)) = (prefers, &here.zone) {
        // If an active backend has no hint, the hints are incomplete. The other backends would then get its share
        // of the traffic.
        let hinted = backends.iter().filter(active).all(|backend| !backend.place.for_zones.is_empty());
        let for_us = |backend: &Backend| backend.place.for_zones.contains(zone);
        if hinted && backends.iter().filter(active).any(for_us) {
            backends.retain(for_us);
        }
    }
}
