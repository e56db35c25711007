//! Leaves routes out until the listener of a port fits into one object, which is made only if the listener has changed.

use std::collections::BTreeSet;
use std::hash::BuildHasher;
use std::sync::Arc;

use model::EnvoyConfigName;
use serde_json::Value;

use super::attach::{Attached, Place};
use crate::Plan;
use crate::fair_share::{self, MAX_BYTES, Part};
use crate::listener::Listener;
use crate::resources::{Size, size};

impl Plan {
    /// Adds the object that `write` makes of a listener. `build` gets the positions of the routes to leave out.
    pub(super) fn add_port(
        &mut self,
        name: &EnvoyConfigName,
        routes: &mut [Attached<'_>],
        (place, port): (Place<'_>, u16),
        build: impl Fn(&[Attached<'_>], &BTreeSet<usize>) -> Listener,
        write: impl Fn(&Listener) -> Value,
    ) {
        let mut left_out = BTreeSet::new();
        let mut listener = build(routes, &left_out);
        let hash = self.cache.hasher.hash_one(&listener);
        if let Some((_, object)) = self.cache.earlier.remove(name).filter(|(known, _)| *known == hash) {
            self.cache.made.insert(name.clone(), (hash, Arc::clone(&object)));
            return self.objects.push(object);
        }
        while let more @ [_, ..] = &excess(&size(&listener), routes)[..] {
            left_out.extend(more);
            listener = build(routes, &left_out);
        }
        let mut object = write(&listener);
        if let Place::Gateway(namespace, _) = place {
            note_own_part(&mut object, &size(&listener), |position| *routes[position].meta.namespace != *namespace);
        }
        let object = Arc::new(object);
        self.cache.made.extend(left_out.is_empty().then(|| (name.clone(), (hash, Arc::clone(&object)))));
        left_out.into_iter().for_each(|position| routes[position].leave_out(place, port));
        self.objects.push(object);
    }
}

/// So that no tenant can take a shared Gateway beyond the limit of its namespace.
fn note_own_part(object: &mut Value, Size { total, by_owner }: &Size, is_foreign: impl Fn(usize) -> bool) {
    let foreign: usize = by_owner.iter().filter(|(position, _)| is_foreign(**position)).map(|(_, bytes)| bytes).sum();
    let percent = (100 * total.saturating_sub(foreign)).div_ceil(*total.max(&1));
    // Small objects are not worth the note.
    if foreign > MAX_BYTES / 100 {
        object["metadata"]["annotations"][crate::OWN_PERCENT] = percent.to_string().into();
    }
}

fn excess(Size { total, by_owner }: &Size, routes: &[Attached<'_>]) -> Vec<usize> {
    let parts = by_owner.iter().map(|(&position, &bytes)| Part {
        position,
        namespace: &routes[position].meta.namespace,
        bytes,
    });
    fair_share::left_out(*total, parts)
}
