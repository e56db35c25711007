//! Adds an Ingress to what older ones have asked of a listener.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::{Ingress, IngressPath, NewDefault, PathMatch, ServiceRef};

use super::closed_paths::{ClosedPaths, MAX_LETTERS};
use super::hosts::{DefaultHosts, Hosts, Path, Tls, wildcard_of};
use super::{is_shared, owners};
use crate::Options;

/// What an Ingress asks for, by server name; `None` for all others.
struct Wanted(Vec<(Option<String>, Tls)>);

struct Filling<'a> {
    listener: &'a mut Hosts,
    ingress: &'a Ingress,
    options: &'a Options,
    problems: Vec<String>,
}

/// Returns what is left out.
pub(super) fn fill(
    listener: &mut Hosts,
    ingress: &Ingress,
    closed: &ClosedPaths<'_>,
    options: &Options,
) -> Vec<String> {
    let mut filling = Filling { listener, ingress, options, problems: Vec::new() };
    let wanted = Wanted::of(ingress, options, &mut filling.problems);
    filling.add_server_names(&wanted);
    if !ingress.settings.is_passthrough {
        filling.prefer_own_certificates(&wanted);
        filling.add_paths(&wanted, closed);
    } else if filling.keeps_hosts_apart() {
        // Otherwise the wider rule of another namespace would get the plain requests for these hosts.
        for (host, _) in wanted.0.into_iter().filter(|(host, _)| host.is_some()) {
            filling.listener.paths.entry(host).or_default();
        }
    }
    filling.problems
}

/// What each namespace asks for, by server name. The oldest Ingress must come first, and counts.
pub(super) fn certificates<'a>(
    ingresses: impl Iterator<Item = &'a Ingress>,
    options: &Options,
) -> BTreeMap<&'a str, Hosts> {
    let mut all = BTreeMap::<_, Hosts>::new();
    for ingress in ingresses {
        let own = &mut all.entry(&*ingress.namespace).or_default().tls;
        for (name, tls) in Wanted::of(ingress, options, &mut Vec::new()).0 {
            own.entry(name).or_insert(tls);
        }
    }
    all
}

impl Wanted {
    fn of(ingress: &Ingress, options: &Options, problems: &mut Vec<String>) -> Self {
        let Ingress { paths, tls, default_backend, settings, .. } = ingress;
        if settings.is_passthrough {
            let passed = |path: &IngressPath| Tls::Passed((!settings.is_closed).then(|| path.backend.clone()));
            return Self(paths.iter().map(|path| (path.host.clone(), passed(path))).collect());
        }
        let mut wanted = Vec::new();
        for tls in tls {
            let Some(secret) = tls.secret.clone().or_else(|| options.default_secret()) else {
                let problem =
                    "an element of spec.tls has no effect: it has no secretName, and there is no default Secret";
                problems.push(problem.to_owned());
                continue;
            };
            let mut names: Vec<_> = tls.hosts.iter().cloned().map(Some).collect();
            if names.is_empty() {
                names.extend(paths.iter().map(|path| path.host.clone()).chain(default_backend.iter().map(|_| None)));
            }
            wanted.extend(names.into_iter().map(|name| (name, Tls::Terminated(secret.clone()))));
        }
        Self(wanted)
    }

    fn certificate_of(&self, host: &Option<String>) -> Option<&Tls> {
        let wildcard = host.as_deref().and_then(wildcard_of);
        let of_name = |name: &Option<String>| self.0.iter().find(|(its, _)| its == name).map(|(_, tls)| tls);
        [host, &wildcard, &None].into_iter().find_map(of_name)
    }
}

impl Filling<'_> {
    fn add_server_names(&mut self, wanted: &Wanted) {
        for (host, tls) in &wanted.0 {
            let is_of_other = self.listener.owners.get(host).is_some_and(|owner| *owner != self.ingress.namespace);
            let is_taken = if is_of_other && !self.listener.tls.contains_key(host) {
                // The owner's certificate for a wider name goes on serving it.
                self.ingress.settings.is_passthrough
            } else {
                let first = self.listener.tls.entry(host.clone()).or_insert_with(|| tls.clone());
                // Several namespaces often have a copy of one certificate.
                first != tls && (matches!(first, Tls::Passed(_)) || matches!(tls, Tls::Passed(_)))
            };
            if is_taken {
                let host = host.as_deref().unwrap_or("all hosts");
                self.problems.push(format!("TLS for {host} is taken by an earlier rule or Ingress"));
            }
        }
    }

    /// A host does not depend on the Secret of another namespace, if it has one of its own. But an older host never gets another one.
    fn prefer_own_certificates(&mut self, wanted: &Wanted) {
        let Ingress { namespace, paths, .. } = self.ingress;
        let by_default = owners::by_default_backend(self.ingress).filter(|_| self.keeps_hosts_apart());
        let hosts: BTreeSet<&str> = paths.iter().filter_map(|path| path.host.as_deref()).chain(by_default).collect();
        for name in hosts {
            let host = Some(name.to_owned());
            let Some(own) = wanted.certificate_of(&host).filter(|_| !self.listener.owners.contains_key(&host)) else {
                continue;
            };
            if let Some(present @ Tls::Terminated(secret)) = self.listener.tls_for(name)
                // With a filter chain of its own, no other namespace's change ends its connections.
                && (self.keeps_hosts_apart() || (secret.namespace != *namespace && present != own))
            {
                if present != own && self.listener.has_host_that_needs(name) {
                    self.problems.push(format!("{name} has the certificate {secret}, which older hosts within it use"));
                } else {
                    self.listener.tls.insert(host.clone(), own.clone());
                }
            }
            self.listener.owners.insert(host, Arc::clone(namespace));
        }
    }

    fn add_paths(&mut self, wanted: &Wanted, closed: &ClosedPaths<'_>) {
        let Self { ingress, options, .. } = *self;
        let closes_all = closed.closes_all_of(ingress);
        if closes_all && !ingress.settings.is_closed {
            self.problems.push(format!(
                "all its requests get 403, because its hosts have closed paths, and those of its namespace have over \
                 {MAX_LETTERS} letters: remove or waive some"
            ));
        }
        let path = |host: &Option<String>, path: Option<&PathMatch>, backend: &ServiceRef| Path {
            path: path.cloned(),
            backend: backend.clone(),
            is_closed: ingress.settings.is_closed || closes_all,
            has_open_neighbours: !closes_all,
            timeout: ingress.settings.timeout.unwrap_or(options.ingress_default_request_timeout),
            needs_tls: ingress.settings.forces_https.unwrap_or(options.enforce_ingress_https)
                && wanted.certificate_of(host).is_some(),
        };
        let of_rule = |rule: &IngressPath| path(&rule.host, Some(&rule.path), &rule.backend);
        let mut all: Vec<_> = ingress.paths.iter().map(|rule| (&rule.host, of_rule(rule))).collect();
        if let Some(backend) = &ingress.default_backend {
            let hosts: BTreeSet<_> = ingress.paths.iter().map(|rule| &rule.host).chain([&None]).collect();
            all.extend(hosts.into_iter().map(|host| (host, path(host, None, backend))));
        }
        let own_count = all.len();
        all.extend(closed.beside(ingress, options).map(|rule| (&rule.host, Path { is_closed: true, ..of_rule(rule) })));

        if self.keeps_hosts_apart() {
            self.add_to_namespace(all.iter().filter(|(host, _)| host.is_none()).map(|(_, path)| path));
        }
        let names: Vec<String> = owners::by_default_backend(ingress).map(str::to_owned).collect();
        let mut of_default_hosts = (self.keeps_hosts_apart() && !names.is_empty()).then(Vec::new);
        for (position, (host, path)) in all.into_iter().enumerate() {
            if let Some(paths) = of_default_hosts.as_mut().filter(|_| host.is_none()) {
                add(paths, &path);
            }
            let earlier = add(self.listener.paths.entry(host.clone()).or_default(), &path);
            if let Some(earlier) = earlier.filter(|_| position < own_count) {
                let words = words_for(host, &path.path);
                self.problems.push(format!("{words} goes to {}, by an earlier rule or Ingress", earlier.service));
            }
        }
        let namespace = Arc::clone(&ingress.namespace);
        self.listener.default_hosts.extend(of_default_hosts.map(|paths| DefaultHosts { namespace, names, paths }));
    }

    fn add_to_namespace<'p>(&mut self, for_all_hosts: impl Iterator<Item = &'p Path>) {
        let namespace = &self.ingress.namespace;
        let empty = || DefaultHosts { namespace: Arc::clone(namespace), names: Vec::new(), paths: Vec::new() };
        let own = self.listener.of_namespaces.entry(Arc::clone(namespace)).or_insert_with(empty);
        own.names.extend(owners::by_rules_for_all(self.ingress).map(str::to_owned));
        for path in for_all_hosts {
            add(&mut own.paths, path);
        }
    }

    fn keeps_hosts_apart(&self) -> bool {
        is_shared(self.ingress, self.options) && self.options.api.defaults.have(NewDefault::HostOwners)
    }
}

/// Returns the other backend, if an earlier path leads there.
fn add(paths: &mut Vec<Path>, new: &Path) -> Option<ServiceRef> {
    match paths.iter_mut().find(|known| known.path == new.path) {
        Some(first) if first.backend == new.backend => first.is_closed |= new.is_closed,
        Some(first) => return Some(first.backend.clone()),
        None => paths.push(new.clone()),
    }
    None
}

fn words_for(host: &Option<String>, path: &Option<PathMatch>) -> String {
    let path = match path {
        Some(PathMatch::Prefix(path)) if path.is_empty() => "the path /".to_owned(),
        Some(PathMatch::Exact(path) | PathMatch::Prefix(path)) => format!("the path {path}"),
        Some(PathMatch::Expression(pattern)) => format!("the path {}", pattern.as_str()),
        None => "what no rule matches".to_owned(),
    };
    format!("{path} of {}", host.as_deref().unwrap_or("all hosts"))
}
