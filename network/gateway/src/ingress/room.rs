//! Chooses the shared Ingresses that fit into one object.

use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use model::{Ingress, NewDefault, SecretName};

use super::fill;
use super::hosts::{Hosts, Tls};
use crate::{Options, resources};

/// Limit of the resources of the shared Ingresses, in bytes. An object of Kubernetes may have 1.5 MiB.
const MAX_BYTES: usize = 1_300_000;
/// What a host adds to the note of the owners, beside its name.
const OWNER_BYTES: usize = 80;

/// The namespaces and names of those that do not fit. The oldest must come first.
pub(super) fn left_out<'a>(ingresses: &[&'a Ingress], options: &Options) -> BTreeSet<(&'a str, &'a str)> {
    let mut wildcards = BTreeMap::new();
    for tls in ingresses.iter().flat_map(|ingress| &ingress.tls) {
        for host in tls.hosts.iter().filter(|host| host.starts_with('*')) {
            wildcards.entry(host.as_str()).or_insert(tls.secret.as_ref());
        }
    }
    let has_tls = ingresses.iter().any(|it| !it.tls.is_empty());
    let sizes = ingresses.iter().map(|ingress| (*ingress, size(ingress, has_tls, &wildcards, options)));
    let is_fair = options.api.defaults.have(NewDefault::EnvoyLimitsForNamespaces);
    let beyond = if is_fair { of_the_largest(sizes.collect()) } else { the_youngest(sizes) };
    beyond.into_iter().map(|ingress| (&*ingress.namespace, &*ingress.name)).collect()
}

/// The namespace that takes the most loses its youngest ones, so that one tenant cannot push out another.
fn of_the_largest(sizes: Vec<(&Ingress, usize)>) -> Vec<&Ingress> {
    let with_owners = |(ingress, bytes): &(&Ingress, usize)| bytes + OWNER_BYTES * ingress.paths.len();
    let mut by_namespace: BTreeMap<&str, (usize, Vec<usize>)> = BTreeMap::new();
    for (position, sized) in sizes.iter().enumerate() {
        let (sum, positions) = by_namespace.entry(&sized.0.namespace).or_default();
        *sum += with_owners(sized);
        positions.push(position);
    }
    let mut excess = sizes.iter().map(with_owners).sum::<usize>().saturating_sub(MAX_BYTES);
    let mut largest: BinaryHeap<_> = by_namespace.into_values().collect();
    let mut beyond = Vec::new();
    while let Some((sum, mut positions)) = largest.pop().filter(|_| excess > 0) {
        let Some(youngest) = positions.pop().map(|position| &sizes[position]) else { continue };
        excess = excess.saturating_sub(with_owners(youngest));
        beyond.push(youngest.0);
        largest.push((sum - with_owners(youngest), positions));
    }
    beyond
}

fn the_youngest<'a>(sizes: impl Iterator<Item = (&'a Ingress, usize)>) -> Vec<&'a Ingress> {
    let (mut room, mut beyond) = (MAX_BYTES, Vec::new());
    for (ingress, bytes) in sizes {
        match room.checked_sub(bytes) {
            Some(left) => room = left,
            None => beyond.push(ingress),
        }
    }
    beyond
}

/// About how many bytes an Ingress adds to a listener. One that ends TLS has all routes once more.
fn size(ingress: &Ingress, has_tls: bool, wildcards: &BTreeMap<&str, Option<&SecretName>>, options: &Options) -> usize {
    let mut alone = Hosts::default();
    if has_tls {
        alone.tls.insert(Some(String::new()), Tls::Terminated(SecretName { namespace: "".into(), name: "".into() }));
    }
    // Beside another namespace's certificate for its wildcard, each of its hosts needs a chain.
    for host in ingress.tls.iter().flat_map(|tls| &tls.hosts) {
        if let Some(Some(first)) =
            wildcards.get(host.as_str()).filter(|it| it.is_some_and(|it| it.namespace != ingress.namespace))
        {
            alone.tls.insert(Some(host.clone()), Tls::Terminated((*first).clone()));
        }
    }
    let bytes = |hosts: &Hosts| resources::of(&hosts.listener()).0.iter().map(|it| it.to_string().len()).sum::<usize>();
    let before = bytes(&alone);
    fill(&mut alone, ingress, options);
    bytes(&alone) - before
}
