//! Gives each host name of the shared Ingresses to the namespace that serves it, or else to that of the oldest Ingress that would.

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

/// How many hosts without room that annotation has. All annotations of an object may have 256 KiB.
const MAX_WAITING: usize = 200;
/// What the object has left for hosts that it only refuses. Each takes a chain, and has its name there and in both tables, also with a dot.
const SPARE_BYTES: usize = 150_000;
const CLOSED_BYTES: usize = 130;
const CLOSED_COPIES: usize = 7;

/// Who has been served until now.
#[derive(Debug, Clone, Default)]
pub struct Holders {
    /// The namespace of each host.
    hosts: BTreeMap<String, String>,
    /// Those of an earlier operator, until the first plan has taken them over.
    pub(crate) ports: Vec<Held>,
}

pub(super) struct Owners<'a>(BTreeMap<&'a str, &'a Ingress>);

impl Holders {
    /// Those that an earlier operator has noted, in any of its objects.
    pub fn in_objects<'a>(objects: impl Iterator<Item = &'a Value>) -> Self {
        let objects: Vec<&Value> = objects.collect();
        let noted = |object: &'a Value| {
            object["metadata"]["annotations"][HOLDERS].as_str().filter(|_| object["metadata"]["namespace"].is_null())
        };
        let hosts = objects.iter().copied().find_map(noted).and_then(|text| serde_json::from_str(text).ok());
        Self { hosts: hosts.unwrap_or_default(), ports: objects.into_iter().filter_map(Held::by).collect() }
    }

    pub(super) fn note_in(&self, object: &mut Value) {
        object["metadata"]["annotations"][HOLDERS] = serde_json::to_string(&self.hosts).unwrap_or_default().into();
    }
}

impl<'a> Owners<'a> {
    /// With the hosts that their holders still serve. The oldest Ingress must come first.
    pub(super) fn new(ingresses: &[&'a Ingress], holders: Option<&Holders>) -> Self {
        let mut owners = BTreeMap::new();
        for ingress in ingresses {
            let is_held = |host: &&str| {
                holders
                    .and_then(|holders| holders.hosts.get(*host))
                    .is_some_and(|holder| **holder == *ingress.namespace)
            };
            for host in served_by(ingress).into_iter().filter(is_held) {
                owners.entry(host).or_insert(*ingress);
            }
        }
        Self(owners)
    }

    /// Notes the free hosts of an Ingress, and returns those of other namespaces with their owners. The oldest must come first.
    pub(super) fn claim(&mut self, ingress: &'a Ingress) -> BTreeMap<&'a str, &'a Ingress> {
        let served = served_by(ingress);
        let named = served.iter().copied().chain(certified_by(ingress));
        let owned = named.filter_map(|host| Some((host, self.owner_of(host)?)));
        let taken = owned.filter(|(_, owner)| !admits(owner, &ingress.namespace)).collect();
        for host in served {
            if self.owner_of(host).is_none() {
                self.0.insert(host, ingress);
            }
        }
        taken
    }

    pub(super) fn holders(&self, has_room: impl Fn(&Ingress) -> bool) -> Holders {
        let (served, waiting): (Vec<_>, Vec<_>) = self.0.iter().partition(|(_, owner)| has_room(owner));
        let noted = served.into_iter().chain(waiting.into_iter().take(MAX_WAITING));
        let hosts = noted.map(|(host, owner)| ((*host).to_owned(), owner.namespace.to_string())).collect();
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
        let served = self.0.iter().map(|(host, owner)| ((*host).to_owned(), *owner));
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
        for (host, owner) in self.0.iter().filter(|(_, owner)| has_room(owner)) {
            close_passthrough(listener, host, owner);
        }
    }

    /// Refuses the hosts without room that a wider rule would get. The namespaces take turns, until the spare bytes are used up.
    pub(super) fn close_those_without_room(&self, listener: &mut Hosts, has_room: impl Fn(&Ingress) -> bool) {
        let has_wider_rule = |host: &str| {
            let has_paths = |name| listener.paths.contains_key(&name);
            has_paths(None) || has_paths(wildcard_of(host)) || matches!(listener.tls_for(host), Some(Tls::Passed(_)))
        };
        let waiting = self.0.iter().filter(|(host, owner)| !has_room(owner) && !host.starts_with('*'));
        let mut turns = BTreeMap::<&str, usize>::new();
        let mut in_turn = Vec::new();
        for (host, owner) in waiting.filter(|(host, _)| has_wider_rule(host)) {
            let turn = turns.entry(&owner.namespace).or_default();
            *turn += 1;
            in_turn.push((*turn, *host, *owner));
        }
        in_turn.sort_by_key(|(turn, ..)| *turn);
        let mut room = SPARE_BYTES;
        let mut names = BTreeMap::<_, Vec<String>>::new();
        for (_, host, owner) in in_turn {
            let Some(rest) = room.checked_sub(CLOSED_BYTES + CLOSED_COPIES * host.len()) else { break };
            room = rest;
            close_passthrough(listener, host, owner);
            names.entry(Arc::clone(&owner.namespace)).or_default().push(host.to_owned());
        }
        let without_paths = |(namespace, names)| DefaultHosts { namespace, names, paths: Vec::new() };
        listener.default_hosts.extend(names.into_iter().map(without_paths));
    }

    fn owner_of(&self, host: &str) -> Option<&'a Ingress> {
        let wildcard = || self.0.get(wildcard_of(host)?.as_str());
        self.0.get(host).or_else(wildcard).copied()
    }
}

fn close_passthrough(listener: &mut Hosts, host: &str, owner: &Ingress) {
    if let Some(Tls::Passed(Some(backend))) = listener.tls_for(host)
        && !admits(owner, backend.service.namespace())
    {
        listener.tls.insert(Some(host.to_owned()), Tls::Passed(None));
    }
}

fn served_by(ingress: &Ingress) -> BTreeSet<&str> {
    ingress.paths.iter().filter_map(|path| path.host.as_deref()).chain(by_default_backend(ingress)).collect()
}

/// The default backend gets the hosts that have a certificate. A wildcard there is no more than a certificate.
pub(super) fn by_default_backend(ingress: &Ingress) -> impl Iterator<Item = &str> {
    certified_by(ingress).filter(|host| ingress.default_backend.is_some() && !host.starts_with('*'))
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
