//! Chooses the shared Ingresses that fit into one object.

use std::collections::{BTreeMap, BTreeSet};

use model::{Ingress, NewDefault, SecretName};
use serde_json::Value;
use tables::NamespaceLimit;

use super::closed_paths::ClosedPaths;
use super::fill::fill;
use super::hosts::{Hosts, Tls};
use crate::fair_share::{self, MAX_BYTES, Part};
use crate::{Options, resources};

/// What a host adds to the note of the owners, beside its name.
const OWNER_BYTES: usize = 80;
/// What the shared Ingresses of a namespace may take of Envoy. A node cannot leave them out by itself.
const NAMESPACE_BYTES: usize = NamespaceLimit::DEFAULT_MEBIBYTES << 20;

/// About what an Ingress adds to a listener, in bytes.
struct Cost {
    text: usize,
    memory: usize,
}

/// What the certificates of all Ingresses mean for the cost of one.
struct Certified<'a> {
    has_tls: bool,
    /// The first Secret of each wildcard.
    wildcards: BTreeMap<&'a str, Option<&'a SecretName>>,
    /// The namespaces with a certificate for a wildcard or for all hosts. Each of their hosts may need a chain to keep it.
    with_wider: BTreeSet<&'a str>,
}

/// The namespaces and names of those that do not fit. The oldest must come first.
pub(super) fn left_out<'a>(
    ingresses: &[&'a Ingress],
    closed: &ClosedPaths<'_>,
    options: &Options,
) -> BTreeSet<(&'a str, &'a str)> {
    let mut wildcards = BTreeMap::new();
    for tls in ingresses.iter().flat_map(|ingress| &ingress.tls) {
        for host in tls.hosts.iter().filter(|host| host.starts_with('*')) {
            wildcards.entry(host.as_str()).or_insert(tls.secret.as_ref());
        }
    }
    let is_fair = options.api.defaults.have(NewDefault::EnvoyLimitsForNamespaces);
    // One namespace's first certificate must not raise the price for all others.
    let has_tls = is_fair || ingresses.iter().any(|ingress| !ingress.tls.is_empty());
    let certified = Certified { has_tls, wildcards, with_wider: with_wider_certificates(ingresses, options) };
    let costs: Vec<Cost> = ingresses.iter().map(|it| cost(it, &certified, closed, options)).collect();
    let parts = ingresses.iter().enumerate().map(|(position, ingress)| Part {
        position,
        namespace: &ingress.namespace,
        size: costs[position].text,
    });
    let positions = if is_fair {
        let mut parts: Vec<Part<'_>> = parts.collect();
        for part in &mut parts {
            part.size += OWNER_BYTES * ingresses[part.position].paths.len();
        }
        // A closed Ingress goes last, because a wider rule of its namespace would serve its paths.
        parts.sort_by_key(|part| !ingresses[part.position].settings.is_closed);
        let mut taken = BTreeMap::<&str, usize>::new();
        let (fitting, beyond): (Vec<_>, Vec<_>) = parts.into_iter().partition(|part| {
            let memory = taken.entry(part.namespace).or_default();
            *memory += costs[part.position].memory;
            *memory <= NAMESPACE_BYTES
        });
        let excess = fitting.iter().map(|part| part.size).sum::<usize>().saturating_sub(MAX_BYTES);
        beyond.iter().map(|part| part.position).chain(fair_share::left_out(excess, fitting)).collect()
    } else {
        the_youngest(parts)
    };
    let names = |position: usize| (&*ingresses[position].namespace, &*ingresses[position].name);
    positions.into_iter().map(names).collect()
}

fn with_wider_certificates<'a>(ingresses: &[&'a Ingress], options: &Options) -> BTreeSet<&'a str> {
    let has_wider = |ingress: &&&Ingress| {
        let has_wide_rule = ingress.paths.iter().any(|path| path.host.as_deref().is_none_or(|it| it.starts_with('*')));
        let is_for_all = ingress.default_backend.is_some() || has_wide_rule;
        ingress
            .tls
            .iter()
            .any(|tls| tls.hosts.iter().any(|it| it.starts_with('*')) || (tls.hosts.is_empty() && is_for_all))
    };
    let has_owners = options.api.defaults.have(NewDefault::HostOwners);
    ingresses.iter().filter(|_| has_owners).filter(has_wider).map(|ingress| &*ingress.namespace).collect()
}

fn the_youngest<'a>(parts: impl Iterator<Item = Part<'a>>) -> Vec<usize> {
    let mut room = MAX_BYTES;
    let mut positions = Vec::new();
    for part in parts {
        match room.checked_sub(part.size) {
            Some(left) => room = left,
            None => positions.push(part.position),
        }
    }
    positions
}

/// A listener that ends TLS has all routes once more.
fn cost(ingress: &Ingress, certified: &Certified<'_>, closed: &ClosedPaths<'_>, options: &Options) -> Cost {
    let mut alone = Hosts::default();
    alone.settings.ignores_host_dot = options.api.defaults.have(NewDefault::HostOwners);
    let nameless = Tls::Terminated(SecretName { namespace: "".into(), name: "".into() });
    if certified.has_tls {
        alone.tls.insert(Some(String::new()), nameless.clone());
    }
    // Beside another namespace's certificate for its wildcard, each of its hosts needs a chain.
    for host in ingress.tls.iter().flat_map(|tls| &tls.hosts) {
        if let Some(Some(first)) = certified.wildcards.get(host.as_str())
            && first.namespace != ingress.namespace
        {
            alone.tls.insert(Some(host.clone()), Tls::Terminated((*first).clone()));
        }
    }
    // With older defaults, an Ingress keeps the room that it had in 0.3.0.
    let bytes: fn(&Value) -> usize = if options.api.defaults.have(NewDefault::EnvoyLimitsForNamespaces) {
        resources::stored_bytes
    } else {
        |resource| resource.to_string().len()
    };
    let measure = |hosts: &Hosts| {
        let listener = hosts.listener();
        let text = resources::of(&listener).0.iter().map(bytes).sum();
        Cost { text, memory: resources::size(&listener).memory() }
    };
    let before = measure(&alone);
    fill(&mut alone, ingress, closed, options);
    if certified.with_wider.contains(&*ingress.namespace) {
        for host in alone.paths.keys().filter(|host| host.is_some()) {
            alone.tls.entry(host.clone()).or_insert_with(|| nameless.clone());
        }
    }
    let after = measure(&alone);
    Cost { text: after.text - before.text, memory: after.memory.saturating_sub(before.memory) }
}
