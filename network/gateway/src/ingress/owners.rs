//! Gives each host name of the shared Ingresses to the namespace that serves it, or else to that of the oldest Ingress that would.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::Ingress;
use serde_json::Value;

use super::hosts::{DefaultHosts, Hosts, Tls, wildcard_of};
use crate::host_ports::Held;

/// Of the owner's Ingress: the namespaces that may add rules for its hosts, or `*`.
const SHARE: &str = "causeway/share-hosts-with";

/// Of the shared object. The age of an Ingress does not tell when it got a rule.
const HOLDERS: &str = "causeway/host-owners";

/// All annotations of an object may have 256 KiB.
pub(super) const MAX_NOTE_BYTES: usize = 250_000;
/// The part of that for hosts without room.
const WAITING_BYTES: usize = 60_000;
/// The quotes, the colon and the comma of a host.
const NOTE_OVERHEAD: usize = 6;
/// What the object has left for hosts that it only refuses. Each takes a chain, and has its name there and in both tables, also with a dot.
const SPARE_BYTES: usize = 150_000;
const CLOSED_BYTES: usize = 130;
const CLOSED_COPIES: usize = 7;

/// Who has been served until now.
#[derive(Debug, Clone, Default)]
pub struct Holders {
    /// The namespace of each host, and after commas those of its guests. The first is empty for a guest within another's wildcard.
    hosts: BTreeMap<String, String>,
    /// Those of an earlier operator, until the first plan has taken them over.
    pub(crate) ports: Vec<Held>,
    /// For the next plan.
    refused: Vec<Ingress>,
}

pub(super) struct Owners<'a> {
    by_host: BTreeMap<&'a str, &'a Ingress>,
    /// Those that serve a host of another namespace, by host and own namespace. One of them gets it when the owner leaves.
    guests: BTreeMap<(&'a str, &'a str), &'a Ingress>,
    /// The exact hosts that come with a wildcard, by namespace and wildcard. They stay when it goes.
    within: BTreeMap<(&'a str, String), Vec<(&'a str, &'a Ingress)>>,
}

impl Holders {
    /// Those that an earlier operator has noted, in any of its objects.
    pub fn in_objects<'a>(objects: impl Iterator<Item = &'a Value>) -> Self {
        let objects: Vec<&Value> = objects.collect();
        let hosts = objects.iter().copied().find_map(note_of).and_then(|text| serde_json::from_str(text).ok());
        let ports = objects.into_iter().filter_map(Held::by).collect();
        Self { hosts: hosts.unwrap_or_default(), ports, refused: Vec::new() }
    }

    /// Ingresses without a valid version keep what they hold, for as long as they name it. Only their names, hosts and annotations count.
    pub fn set_refused(&mut self, ingresses: Vec<Ingress>) {
        self.refused = ingresses;
    }

    pub(super) fn refused(&self) -> &[Ingress] {
        &self.refused
    }

    pub(super) fn has_refused_holder(&self) -> bool {
        self.refused.iter().any(|ingress| self.held_by(ingress).next().is_some())
    }

    fn held_by<'a>(&self, ingress: &'a Ingress) -> impl Iterator<Item = &'a str> {
        served_by(ingress).into_iter().filter(|host| self.namespaces_of(host).next() == Some(&ingress.namespace))
    }

    fn visited_by<'a>(&self, ingress: &'a Ingress) -> impl Iterator<Item = &'a str> {
        let is_guest = |host: &&str| self.namespaces_of(host).skip(1).any(|guest| *guest == *ingress.namespace);
        served_by(ingress).into_iter().filter(is_guest)
    }

    fn namespaces_of(&self, host: &str) -> impl Iterator<Item = &str> {
        self.hosts.get(host).into_iter().flat_map(|namespaces| namespaces.split(','))
    }

    pub(super) fn note_in(&self, object: &mut Value) {
        object["metadata"]["annotations"][HOLDERS] = serde_json::to_string(&self.hosts).unwrap_or_default().into();
    }
}

impl<'a> Owners<'a> {
    /// With the hosts that their holders still serve, and those that guests inherit. The oldest Ingress must come first.
    pub(super) fn new(ingresses: &[&'a Ingress], holders: Option<&'a Holders>) -> Self {
        let mut owners = Self { by_host: BTreeMap::new(), guests: BTreeMap::new(), within: BTreeMap::new() };
        for &ingress in ingresses {
            let exact = served_by(ingress).into_iter().filter(|host| !host.starts_with('*'));
            for (host, wildcard) in exact.filter_map(|host| Some((host, wildcard_of(host)?))) {
                owners.within.entry((&ingress.namespace, wildcard)).or_default().push((host, ingress));
            }
        }
        let Some(holders) = holders else { return owners };
        let (mut held, mut visited) = (Vec::new(), Vec::new());
        for ingress in ingresses.iter().copied().chain(holders.refused()) {
            held.extend(holders.held_by(ingress).map(|host| (host, ingress)));
            visited.extend(holders.visited_by(ingress).map(|host| (host, ingress)));
        }
        // A wildcard comes last, so that it brings along no host of another namespace.
        held.sort_by_key(|(host, _)| host.starts_with('*'));
        visited.sort_by_key(|(host, _)| host.starts_with('*'));
        for (host, ingress) in held {
            owners.give(host, ingress);
        }
        for (host, ingress) in visited {
            if owners.owner_of(host).is_none() {
                owners.give(host, ingress);
            }
        }
        owners
    }

    /// Notes the hosts that an Ingress gets, and returns those of other namespaces with their owners. The oldest must come first.
    pub(super) fn claim(&mut self, ingress: &'a Ingress) -> BTreeMap<&'a str, &'a Ingress> {
        let served = served_by(ingress);
        let named = served.iter().copied().chain(certified_by(ingress));
        let owned = named.filter_map(|host| Some((host, self.owner_of(host)?)));
        let taken: BTreeMap<_, _> = owned.filter(|(_, owner)| !admits(owner, &ingress.namespace)).collect();
        for host in served.into_iter().filter(|host| !taken.contains_key(host)) {
            if self.owner_of(host).is_some_and(|owner| owner.namespace != ingress.namespace) {
                self.guests.entry((host, &ingress.namespace)).or_insert(ingress);
            } else {
                self.give(host, ingress);
            }
        }
        taken
    }

    /// Does nothing if that very name has an owner.
    fn give(&mut self, host: &'a str, ingress: &'a Ingress) {
        let Entry::Vacant(free) = self.by_host.entry(host) else { return };
        free.insert(ingress);
        for (exact, its_ingress) in self.within.remove(&(&ingress.namespace, host.to_owned())).unwrap_or_default() {
            self.by_host.entry(exact).or_insert(its_ingress);
        }
    }

    pub(super) fn holders(&self, has_room: impl Fn(&Ingress) -> bool) -> Holders {
        let all = self.by_host.iter().map(|(host, owner)| (*host, *owner));
        let (served, waiting): (Vec<_>, Vec<_>) = all.partition(|(_, owner)| has_room(owner));
        let bytes = |host: &str, owner: &Ingress| NOTE_OVERHEAD + host.len() + owner.namespace.len();
        let noted = served.into_iter().chain(in_turn(waiting, WAITING_BYTES, bytes));
        let mut hosts: BTreeMap<_, _> =
            noted.map(|(host, owner)| (host.to_owned(), owner.namespace.to_string())).collect();
        for ((host, namespace), _) in self.guests.iter().filter(|(_, guest)| has_room(guest)) {
            hosts.entry((*host).to_owned()).or_default().extend([",", namespace]);
        }
        Holders { hosts, ..Holders::default() }
    }

    /// Gives a host whose own Ingress has no certificate for it the nearest of its namespace, whatever others name. With a
    /// filter chain of its own, no other namespace's change ends its connections.
    pub(super) fn keep_own_certificates(
        &self,
        listener: &mut Hosts,
        certificates: &BTreeMap<&str, Hosts>,
        has_room: impl Fn(&Ingress) -> bool,
    ) {
        // A rule for a wildcard also serves the hosts for which others only name a certificate.
        let of_strangers = listener.tls.iter().filter_map(|(host, tls)| {
            let (Some(host), Tls::Terminated(secret)) = (host, tls) else { return None };
            self.owner_of(host).filter(|owner| !admits(owner, &secret.namespace)).map(|owner| (host.clone(), owner))
        });
        let served = self.by_host.iter().map(|(host, owner)| ((*host).to_owned(), *owner));
        let hosts: BTreeMap<_, _> = of_strangers.chain(served).collect();
        for (host, owner) in hosts.iter().filter(|(host, owner)| has_room(owner) && !host.starts_with('*')) {
            let name = Some(host.clone());
            let is_settled =
                listener.owners.contains_key(&name) || matches!(listener.tls.get(&name), Some(Tls::Passed(_)));
            let own = certificates.get(&*owner.namespace).and_then(|own| own.tls_for(host));
            if let Some(own @ Tls::Terminated(_)) = own.filter(|_| !is_settled) {
                listener.tls.insert(name, own.clone());
            }
        }
    }

    /// Closes TLS for the hosts whose connections another namespace would get by a wider name.
    pub(super) fn keep_from_passthrough(&self, listener: &mut Hosts, has_room: impl Fn(&Ingress) -> bool) {
        for (host, owner) in self.by_host.iter().filter(|(_, owner)| has_room(owner)) {
            close_passthrough(listener, host, owner);
        }
    }

    /// Refuses the hosts without room that a wider rule would get. The namespaces take turns, until the spare bytes are used up.
    pub(super) fn close_those_without_room(&self, listener: &mut Hosts, has_room: impl Fn(&Ingress) -> bool) {
        let has_wider_rule = |host: &str| {
            let has_paths = |name| listener.paths.contains_key(&name);
            has_paths(None) || has_paths(wildcard_of(host)) || matches!(listener.tls_for(host), Some(Tls::Passed(_)))
        };
        let waiting = self.by_host.iter().filter(|(host, owner)| !has_room(owner) && !host.starts_with('*'));
        let exposed = waiting.filter(|(host, _)| has_wider_rule(host)).map(|(host, owner)| (*host, *owner)).collect();
        let mut names = BTreeMap::<_, Vec<String>>::new();
        for (host, owner) in in_turn(exposed, SPARE_BYTES, |host, _| CLOSED_BYTES + CLOSED_COPIES * host.len()) {
            close_passthrough(listener, host, owner);
            names.entry(Arc::clone(&owner.namespace)).or_default().push(host.to_owned());
        }
        let without_paths = |(namespace, names)| DefaultHosts { namespace, names, paths: Vec::new() };
        listener.default_hosts.extend(names.into_iter().map(without_paths));
    }

    fn owner_of(&self, host: &str) -> Option<&'a Ingress> {
        let wildcard = || self.by_host.get(wildcard_of(host)?.as_str());
        self.by_host.get(host).or_else(wildcard).copied()
    }
}

/// Only a clusterwide object has one, since anybody with a namespace can write the others.
pub(super) fn note_of(object: &Value) -> Option<&str> {
    object["metadata"]["annotations"][HOLDERS].as_str().filter(|_| object["metadata"]["namespace"].is_null())
}

/// The hosts that fit into `room` if their namespaces take turns.
fn in_turn<'a>(
    mut hosts: Vec<(&'a str, &'a Ingress)>,
    room: usize,
    bytes: impl Fn(&str, &Ingress) -> usize,
) -> Vec<(&'a str, &'a Ingress)> {
    let mut turns = BTreeMap::<&str, usize>::new();
    hosts.sort_by_cached_key(|(_, owner)| *turns.entry(&owner.namespace).and_modify(|turn| *turn += 1).or_default());
    let mut taken = 0;
    hosts.retain(|(host, owner)| {
        taken += bytes(host, owner);
        taken <= room
    });
    hosts
}

fn close_passthrough(listener: &mut Hosts, host: &str, owner: &Ingress) {
    if let Some(Tls::Passed(Some(backend))) = listener.tls_for(host)
        && !admits(owner, backend.service.namespace())
    {
        listener.tls.insert(Some(host.to_owned()), Tls::Passed(None));
    }
}

fn served_by(ingress: &Ingress) -> BTreeSet<&str> {
    let named = ingress.paths.iter().filter_map(|path| path.host.as_deref());
    named.chain(by_default_backend(ingress)).chain(by_rules_for_all(ingress)).collect()
}

/// The hosts that get its rules without a host, and its default backend.
pub(super) fn by_default_backend(ingress: &Ingress) -> impl Iterator<Item = &str> {
    without_paths(ingress, true).filter(|_| ingress.default_backend.is_some())
}

/// The hosts that get the rules without a host of its whole namespace.
pub(super) fn by_rules_for_all(ingress: &Ingress) -> impl Iterator<Item = &str> {
    let has_rule_for_all = ingress.paths.iter().any(|path| path.host.is_none());
    without_paths(ingress, has_rule_for_all).filter(|_| ingress.default_backend.is_none())
}

/// A wildcard there is no more than a certificate.
fn without_paths(ingress: &Ingress, with_certified: bool) -> impl Iterator<Item = &str> {
    let certified = certified_by(ingress).filter(move |_| with_certified);
    ingress.bare_hosts.iter().map(String::as_str).chain(certified).filter(|host| !host.starts_with('*'))
}

fn certified_by(ingress: &Ingress) -> impl Iterator<Item = &str> {
    ingress.tls.iter().flat_map(|tls| &tls.hosts).map(String::as_str)
}

fn admits(owner: &Ingress, namespace: &str) -> bool {
    let mut shared_with = owner.annotations.get(SHARE).into_iter().flat_map(|names| names.split(',')).map(str::trim);
    *owner.namespace == *namespace || shared_with.any(|name| name == namespace || name == "*")
}

/// What an Ingress is told of a host that is not its own.
pub(super) fn problem(host: &str, owner: &Ingress, is_enforced: bool) -> String {
    let result =
        if is_enforced { "its rules for it have no effect" } else { "newer defaults will ignore its rules for it" };
    format!(
        "{host} belongs to the Ingress {}/{}, so {result}: that one can name this namespace in the annotation {SHARE}",
        owner.namespace, owner.name
    )
}

/// The Ingress without its rules and certificates for some hosts.
pub(super) fn without(ingress: &Ingress, is_taken: impl Fn(&str) -> bool) -> Ingress {
    let mut rest = ingress.clone();
    rest.paths.retain(|path| !path.host.as_deref().is_some_and(&is_taken));
    rest.bare_hosts.retain(|host| !is_taken(host));
    // Another namespace's rule for a wildcard takes no certificate from the hosts within it.
    let kept = served_by(ingress).into_iter().filter(|host| !is_taken(host));
    for (host, wildcard) in kept.filter_map(|host| Some((host, wildcard_of(host).filter(|it| is_taken(it))?))) {
        let has_own = certified_by(ingress).any(|certified| certified == host);
        if let Some(tls) = rest.tls.iter_mut().find(|tls| !has_own && tls.hosts.contains(&wildcard)) {
            tls.hosts.push(host.to_owned());
        }
    }
    // An element without hosts would be for all.
    rest.tls.retain(|tls| tls.hosts.is_empty() || !tls.hosts.iter().all(|host| is_taken(host)));
    rest.tls.iter_mut().for_each(|tls| tls.hosts.retain(|host| !is_taken(host)));
    rest
}
