//! The paths of Ingresses that ask for a guard which is missing.
//!
//! ingress-nginx serves all Ingresses of a host at one address. Here each may have its own, where a wider rule would serve such a path.

use std::collections::{BTreeMap, BTreeSet};

use model::{Ingress, IngressPath};

use super::{is_shared, spellings};
use crate::Options;

/// Of the closed paths of a namespace, counted at each address that has them. Each makes an expression many times as long.
pub(super) const MAX_LETTERS: usize = 20_000;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Site<'a> {
    namespace: &'a str,
    host: Option<&'a str>,
}

#[derive(Default)]
struct Paths<'a> {
    shared: Vec<&'a IngressPath>,
    dedicated: Vec<&'a IngressPath>,
}

pub(super) struct ClosedPaths<'a> {
    sites: BTreeMap<Site<'a>, Paths<'a>>,
    /// The namespaces with more than [`MAX_LETTERS`].
    beyond_limit: BTreeSet<&'a str>,
}

impl<'a> ClosedPaths<'a> {
    pub(super) fn of(ingresses: &[&'a Ingress], options: &Options) -> Self {
        let mut sites: BTreeMap<Site<'_>, Paths<'_>> = BTreeMap::new();
        for ingress in ingresses {
            for path in own(ingress) {
                let paths =
                    sites.entry(Site { namespace: &ingress.namespace, host: path.host.as_deref() }).or_default();
                if is_shared(ingress, options) { &mut paths.shared } else { &mut paths.dedicated }.push(path);
            }
        }
        let within_limit = Self { sites, beyond_limit: BTreeSet::new() };
        let mut letters = BTreeMap::<&str, usize>::new();
        for ingress in ingresses {
            let taken = letters.entry(&ingress.namespace).or_default();
            for path in own(ingress).iter().chain(within_limit.beside(ingress, options)) {
                *taken += spellings::letters(&path.path);
                if *taken > MAX_LETTERS {
                    break;
                }
            }
        }
        letters.retain(|_, taken| *taken > MAX_LETTERS);
        Self { beyond_limit: letters.into_keys().collect(), ..within_limit }
    }

    /// Whether all its paths are closed, because its hosts have closed ones, and its namespace too many to tell them apart.
    pub(super) fn closes_all_of(&self, ingress: &Ingress) -> bool {
        self.beyond_limit.contains(&*ingress.namespace) && self.at_hosts_of(ingress).next().is_some()
    }

    /// Those that the namespace of an open Ingress has for its hosts at other addresses.
    pub(super) fn beside<'b>(
        &'b self,
        ingress: &'b Ingress,
        options: &Options,
    ) -> impl Iterator<Item = &'b IngressPath> {
        let is_dedicated = !is_shared(ingress, options);
        let is_open = !ingress.settings.is_closed && !self.beyond_limit.contains(&*ingress.namespace);
        let open = self.at_hosts_of(ingress).filter(move |_| is_open);
        open.flat_map(move |paths| paths.dedicated.iter().chain(paths.shared.iter().filter(move |_| is_dedicated)))
            .copied()
    }

    fn at_hosts_of<'b>(&'b self, ingress: &'b Ingress) -> impl Iterator<Item = &'b Paths<'b>> {
        let named = ingress.paths.iter().map(|path| path.host.as_deref());
        let hosts: BTreeSet<_> = named.chain(ingress.default_backend.iter().map(|_| None)).collect();
        hosts.into_iter().filter_map(|host| self.sites.get(&Site { namespace: &ingress.namespace, host }))
    }
}

fn own(ingress: &Ingress) -> &[IngressPath] {
    if ingress.settings.is_closed && !ingress.settings.is_passthrough { &ingress.paths } else { &[] }
}
