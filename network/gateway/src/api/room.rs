//! Leaves routes out until the listener of a port fits into one object, which is made only if the listener has changed.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::BuildHasher;
use std::sync::Arc;

use model::EnvoyConfigName;
use serde_json::Value;
use tables::NamespaceLimit;

use super::attach::{Attached, Place};
use super::listeners::Entry;
use super::status::Fault;
use crate::Plan;
use crate::fair_share::{self, MAX_BYTES, Part};
use crate::listener::{Listener, OfGuests};
use crate::objects::Made;
use crate::resources::{Size, size};

/// What the sets and routes of a namespace may take of Envoy at all Gateways of others. A node cannot leave them out by itself.
const GUEST_MEBIBYTES: usize = NamespaceLimit::DEFAULT_MEBIBYTES;
const GUEST_BYTES: usize = GUEST_MEBIBYTES << 20;

/// What each namespace takes of Envoy's memory at the Gateways of others.
pub(crate) type Guests = BTreeMap<Arc<str>, usize>;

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
        let fits = |made: &Made| made.guests.iter().all(|(namespace, bytes)| *bytes <= self.room_of(namespace));
        let known = self.cache.earlier.get(name).filter(|made| made.hash == hash && fits(made)).cloned();
        if let Some(made) = known {
            self.add_made(&made);
            self.cache.made.insert(name.clone(), made);
            return;
        }
        let is_guest =
            |route: &Attached<'_>| matches!(place, Place::Gateway(host, _) if *route.meta.namespace != *host);
        let mut whole = size(&listener);
        let mut reasons = Vec::new();
        loop {
            let (more, why) = match self.beyond_guests_room(&whole, routes, is_guest) {
                more if more.is_empty() => (excess(&whole, &listener, routes), port_is_full(port)),
                more => (more, guest_is_full(port)),
            };
            if more.is_empty() {
                break;
            }
            left_out.extend(&more);
            reasons.push((more, why));
            listener = build(routes, &left_out);
            whole = size(&listener);
        }
        let mut guests = Guests::new();
        for (position, bytes) in whole.memory_by_owner().filter(|(position, _)| is_guest(&routes[*position])) {
            *guests.entry(Arc::clone(&routes[position].meta.namespace)).or_default() += bytes;
        }
        let mut object = write(&listener);
        note_own_part(&mut object, whole.memory(), guests.values().sum(), listener.of_guests);
        let made = Made { hash, object: Arc::new(object), guests };
        self.add_made(&made);
        self.cache.made.extend(left_out.is_empty().then(|| (name.clone(), made)));
        for (positions, why) in reasons {
            positions.into_iter().for_each(|position| routes[position].leave_out(place, port, &why));
        }
    }

    /// Counts the listeners of a set at another namespace's Gateway.
    pub(super) fn add_guest_listeners(&mut self, namespace: &Arc<str>, entries: &[Entry<'_>]) -> Result<(), Fault> {
        let bytes: usize = entries.iter().map(|entry| entry.memory_of_tls().max(xds::PER_LISTENER)).sum();
        if bytes > self.room_of(namespace) {
            let why = format!(
                "the listeners of its namespace would take more than {} MiB of Envoy at Gateways of others: use fewer",
                GUEST_MEBIBYTES
            );
            return Err(Fault::new("Invalid", why));
        }
        if let Some(guests) = &mut self.guests {
            *guests.entry(Arc::clone(namespace)).or_default() += bytes;
        }
        Ok(())
    }

    fn add_made(&mut self, made: &Made) {
        self.objects.push(Arc::clone(&made.object));
        let Some(guests) = &mut self.guests else { return };
        made.guests.iter().for_each(|(namespace, bytes)| *guests.entry(Arc::clone(namespace)).or_default() += bytes);
    }

    fn room_of(&self, namespace: &str) -> usize {
        self.guests
            .as_ref()
            .map_or(usize::MAX, |guests| GUEST_BYTES.saturating_sub(guests.get(namespace).copied().unwrap_or_default()))
    }

    /// The older routes of a namespace go first.
    fn beyond_guests_room(
        &self,
        whole: &Size,
        routes: &[Attached<'_>],
        is_guest: impl Fn(&Attached<'_>) -> bool,
    ) -> Vec<usize> {
        let (mut rooms, mut beyond) = (BTreeMap::new(), Vec::new());
        for (position, bytes) in whole.memory_by_owner().filter(|(position, _)| is_guest(&routes[*position])) {
            let namespace = &*routes[position].meta.namespace;
            let room = rooms.entry(namespace).or_insert_with(|| self.room_of(namespace));
            match room.checked_sub(bytes) {
                Some(rest) => *room = rest,
                None => beyond.push(position),
            }
        }
        beyond
    }
}

fn port_is_full(port: u16) -> String {
    format!(
        "the routes of the port {port} are too many or too large, and its namespace has the most: use another Gateway"
    )
}

fn guest_is_full(port: u16) -> String {
    format!(
        "at the port {port}, the routes of its namespace would take more than {} MiB of Envoy at Gateways of others: use fewer ports, hosts or certificates",
        GUEST_MEBIBYTES
    )
}

/// So that no tenant can take a shared Gateway beyond the limit of its namespace.
fn note_own_part(object: &mut Value, total: usize, of_routes: usize, of_sets: OfGuests) {
    let of_guests = match of_sets {
        OfGuests::Nothing => of_routes,
        OfGuests::Bytes(bytes) => of_routes + bytes,
        OfGuests::All => usize::MAX,
    };
    let percent = (100 * total.saturating_sub(of_guests)).div_ceil(total.max(1));
    // Small objects are not worth the note.
    if of_guests > MAX_BYTES / 100 * xds::PER_BYTE_OF_JSON {
        object["metadata"]["annotations"][crate::OWN_PERCENT] = percent.to_string().into();
    }
}

fn excess(Size { total, unowned, by_owner, .. }: &Size, listener: &Listener, routes: &[Attached<'_>]) -> Vec<usize> {
    let parts =
        by_owner.iter().map(|(&position, &size)| Part { position, namespace: &routes[position].meta.namespace, size });
    let all_weights: usize = listener.weights.values().sum();
    let fixed = listener.weights.iter().map(|(namespace, weight)| (&**namespace, unowned * weight / all_weights));
    fair_share::left_out_beside(total.saturating_sub(MAX_BYTES), fixed, parts)
}
