//! Gives each host name of the shared Ingresses to the namespace of the oldest Ingress that has a rule for it.

use std::collections::{BTreeMap, BTreeSet};

use model::Ingress;

/// Of the owner's Ingress: the namespaces that may add rules for its hosts, or `*`.
const SHARE: &str = "causeway/share-hosts-with";

#[derive(Default)]
pub(super) struct Owners<'a>(BTreeMap<&'a str, &'a Ingress>);

impl<'a> Owners<'a> {
    /// Notes the free hosts of an Ingress, and returns those of other namespaces with their owners. The oldest must come first.
    pub(super) fn claim(&mut self, ingress: &'a Ingress) -> BTreeMap<&'a str, &'a Ingress> {
        let ruled: BTreeSet<&str> = ingress.paths.iter().filter_map(|path| path.host.as_deref()).collect();
        let certified = ingress.tls.iter().flat_map(|tls| &tls.hosts).map(String::as_str);
        let named = ruled.iter().copied().chain(certified);
        let owned = named.filter_map(|host| Some((host, self.owner_of(host)?)));
        let taken = owned.filter(|(_, owner)| !admits(owner, &ingress.namespace)).collect();
        for host in ruled {
            if self.owner_of(host).is_none() {
                self.0.insert(host, ingress);
            }
        }
        taken
    }

    fn owner_of(&self, host: &str) -> Option<&'a Ingress> {
        let wildcard = || self.0.get(format!("*.{}", host.split_once('.')?.1).as_str());
        self.0.get(host).or_else(wildcard).copied()
    }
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
        "{host} belongs to the older Ingress {}/{}, so {result}: that one can name this namespace in the annotation {SHARE}",
        owner.namespace, owner.name
    )
}

/// The Ingress without its rules and certificates for some hosts.
pub(super) fn without(ingress: &Ingress, is_taken: impl Fn(&str) -> bool) -> Ingress {
    let mut rest = ingress.clone();
    rest.paths.retain(|path| !path.host.as_deref().is_some_and(&is_taken));
    // An element without hosts would be for all.
    rest.tls.retain(|tls| tls.hosts.is_empty() || !tls.hosts.iter().all(|host| is_taken(host)));
    rest.tls.iter_mut().for_each(|tls| tls.hosts.retain(|host| !is_taken(host)));
    rest
}
