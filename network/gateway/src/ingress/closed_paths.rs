//! The paths of Ingresses that ask for a guard which is missing.
//!
//! ingress-nginx serves all Ingresses of a host at one address. Here each may have its own, where a wider rule would serve such a path.

use std::collections::{BTreeMap, BTreeSet};

use model::{Ingress, IngressPath};

use super::is_shared;
use crate::Options;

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

pub(super) struct ClosedPaths<'a>(BTreeMap<Site<'a>, Paths<'a>>);

impl<'a> ClosedPaths<'a> {
    pub(super) fn of(ingresses: &[&'a Ingress], options: &Options) -> Self {
        let mut sites: BTreeMap<Site<'_>, Paths<'_>> = BTreeMap::new();
        for ingress in ingresses.iter().filter(|ingress| ingress.settings.is_closed && !ingress.settings.is_passthrough)
        {
            for path in &ingress.paths {
                let paths =
                    sites.entry(Site { namespace: &ingress.namespace, host: path.host.as_deref() }).or_default();
                if is_shared(ingress, options) { &mut paths.shared } else { &mut paths.dedicated }.push(path);
            }
        }
        Self(sites)
    }

    /// Those that the namespace of an open Ingress has for its hosts at other addresses.
    pub(super) fn beside(&'a self, ingress: &'a Ingress, options: &Options) -> impl Iterator<Item = &'a IngressPath> {
        let is_dedicated = !is_shared(ingress, options);
        let named = ingress.paths.iter().map(|path| path.host.as_deref());
        let hosts: BTreeSet<_> = named.chain(ingress.default_backend.iter().map(|_| None)).collect();
        let sites = hosts.into_iter().filter_map(|host| self.0.get(&Site { namespace: &ingress.namespace, host }));
        let open = sites.filter(|_| !ingress.settings.is_closed);
        open.flat_map(move |paths| paths.dedicated.iter().chain(paths.shared.iter().filter(move |_| is_dedicated)))
            .copied()
    }
}
