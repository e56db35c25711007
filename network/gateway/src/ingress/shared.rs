//! The one object of all shared Ingresses.

use std::collections::{BTreeMap, BTreeSet};

use model::{EnvoyConfigName, Ingress, NewDefault, ServiceName};
use serde_json::Value;

use super::closed_paths::ClosedPaths;
use super::fill::{self, fill};
use super::owners::{self, Holders, Owners};
use super::{NAME, config, no_hosts, room};
use crate::{Options, Problem, resources};

/// An object of Kubernetes may have 1.5 MiB, of which the API server and the status need some.
const MAX_STORED_BYTES: usize = 1_520_000;
const NO_ROOM: &str =
    "it is not served, because the shared object, or its namespace's part of it, is full: make it dedicated";

/// Namespaces and names of Ingresses.
type Names<'a> = BTreeSet<(&'a str, &'a str)>;

pub(super) struct Shared<'a> {
    /// The oldest first.
    pub(super) ingresses: Vec<&'a Ingress>,
    pub(super) closed: &'a ClosedPaths<'a>,
    pub(super) holders: Option<&'a Holders>,
    pub(super) service: &'a ServiceName,
    pub(super) options: &'a Options,
}

pub(super) struct Made<'a> {
    pub(super) object: Value,
    pub(super) served: Vec<&'a Ingress>,
    pub(super) problems: Vec<Problem>,
    pub(super) holders: Option<Holders>,
}

impl<'a> Shared<'a> {
    /// The room of each Ingress is estimated. An object that cannot be written would freeze all, so the finished one is measured too.
    pub(super) fn make(&self) -> Made<'a> {
        let mut left_out = room::left_out(&self.ingresses, self.closed, self.options);
        // Plain hosts store no object, and their older defaults had no such limit.
        if self.holders.is_none() && !self.options.api.defaults.have(NewDefault::EnvoyLimitsForNamespaces) {
            return self.make_without(&self.ingresses, &left_out);
        }
        loop {
            let made = self.make_without(&self.ingresses, &left_out);
            let measure: fn(&Made<'_>) -> usize = if made.note_bytes() > owners::MAX_NOTE_BYTES {
                |made| made.note_bytes()
            } else if made.bytes() > MAX_STORED_BYTES {
                |made| made.bytes()
            } else {
                return made;
            };
            let mut by_namespace = BTreeMap::<&str, Vec<&Ingress>>::new();
            made.served.iter().for_each(|ingress| by_namespace.entry(&ingress.namespace).or_default().push(ingress));
            let alone = |own: &Vec<&'a Ingress>| measure(&self.make_without(own, &Names::new()));
            let Some(mut largest) = by_namespace.into_values().max_by_key(alone) else { return made };
            largest.sort_by_key(|ingress| !ingress.settings.is_closed);
            let youngest = largest.iter().rev().take(largest.len().div_ceil(4));
            left_out.extend(youngest.map(|ingress| (&*ingress.namespace, &*ingress.name)));
        }
    }

    fn make_without(&self, ingresses: &[&'a Ingress], left_out: &Names<'_>) -> Made<'a> {
        let Self { closed, options, .. } = *self;
        let refused = self.holders.map_or(&[][..], Holders::refused);
        let has_room = |ingress: &Ingress| {
            !left_out.contains(&(&*ingress.namespace, &*ingress.name))
                && !refused.iter().any(|it| std::ptr::eq(it, ingress))
        };
        let is_enforced = options.api.defaults.have(NewDefault::HostOwners);
        let mut listener = no_hosts(options.ingress_hostnetwork_shared_listener_port, options);
        let mut owners = Owners::new(ingresses, self.holders);
        let mut served = Vec::new();
        let mut problems = Vec::new();
        for &ingress in ingresses {
            let problem = |message| Problem::of(ingress, message);
            // Also without room, or filling the object would be a way to take a host.
            let taken = owners.claim(ingress);
            if !has_room(ingress) {
                problems.push(problem(NO_ROOM.to_owned()));
                continue;
            }
            problems.extend(taken.iter().map(|(host, owner)| problem(owners::problem(host, owner, is_enforced))));
            let rest =
                (is_enforced && !taken.is_empty()).then(|| owners::without(ingress, |host| taken.contains_key(host)));
            problems.extend(
                fill(&mut listener, rest.as_ref().unwrap_or(ingress), closed, options).into_iter().map(problem),
            );
            served.push(ingress);
        }
        if is_enforced {
            let certificates = fill::certificates(served.iter().copied(), options);
            owners.keep_own_certificates(&mut listener, &certificates, has_room);
            owners.keep_from_passthrough(&mut listener, has_room);
            owners.close_those_without_room(&mut listener, has_room);
        }
        let name = EnvoyConfigName { namespace: "".into(), name: NAME.into() };
        let mut object = config(&name, &listener, self.service, options);
        // Each namespace has had its own limit, and none may close the object for all.
        if options.api.defaults.have(NewDefault::EnvoyLimitsForNamespaces) {
            object["metadata"]["annotations"][crate::OWN_PERCENT] = "0".into();
        }
        let holders = self.holders.map(|_| owners.holders(has_room));
        if let Some(holders) = holders.as_ref().filter(|_| is_enforced) {
            holders.note_in(&mut object);
        }
        Made { object, served, problems, holders }
    }
}

impl Made<'_> {
    fn bytes(&self) -> usize {
        resources::stored_bytes(&self.object)
    }

    fn note_bytes(&self) -> usize {
        owners::note_of(&self.object).map_or(0, str::len)
    }
}
