//! Turns the rules of attached routes into those of a listener, in the order of their precedence.

use std::collections::BTreeMap;
use std::rc::Rc;

use model::SecretName;

use super::attach::Attached;
use super::references::References;
use super::rules::{Rank, Rule};
use super::spec::Reference;
use super::{Meta, hostname, kind};
use crate::listener::{Action, Cluster, Group, Match, Protocol, Redirect, Route, Weighted};

/// Where routes are served.
#[derive(Clone, Copy)]
pub(super) struct Context<'a> {
    pub(super) references: &'a References<'a>,
    pub(super) port: u16,
    pub(super) is_secure: bool,
    /// For backends of HTTPRoutes whose port says nothing.
    pub(super) protocol: Protocol,
    pub(super) follows_app_protocol: bool,
    /// Whether BackendTLSPolicies count.
    pub(super) begins_tls: bool,
    /// What is shown to backends. The inner `None` is one that cannot be used.
    pub(super) client_certificate: Option<Option<&'a SecretName>>,
}

impl Context<'_> {
    /// The routes of each host, followed by those of wider names. `attached` has positions in `all`, from the oldest.
    pub(super) fn hosts(
        &self,
        attached: impl Iterator<Item = (usize, Vec<Option<String>>)>,
        all: &[Attached<'_>],
    ) -> BTreeMap<Option<String>, Vec<Group>> {
        let mut own: BTreeMap<Option<String>, Vec<(Rank, Rc<Route>)>> = BTreeMap::new();
        for (position, hosts) in attached {
            let Attached { meta, spec, .. } = &all[position];
            let routes: Vec<_> = spec.rules.iter().flat_map(|rule| self.routes(meta, rule, position)).collect();
            hosts.into_iter().for_each(|host| own.entry(host).or_default().extend(routes.iter().cloned()));
        }
        let everything = Match::all();
        let sort = |(host, mut routes): (_, Vec<(Rank, Rc<Route>)>)| {
            routes.sort_by_key(|(rank, _)| *rank);
            let is_complete = routes.iter().any(|(_, route)| route.matches == everything);
            (host, (routes.into_iter().map(|(_, route)| route).collect::<Group>(), is_complete))
        };
        let own: BTreeMap<Option<String>, _> = own.into_iter().map(sort).collect();
        let with_wider = |host: &Option<String>| {
            let mut groups = Vec::new();
            for (group, is_complete) in hostname::covering(host.as_deref()).filter_map(|wider| own.get(&wider)) {
                groups.push(Rc::clone(group));
                if *is_complete {
                    break;
                }
            }
            (host.clone(), groups)
        };
        own.keys().map(with_wider).collect()
    }

    /// Those with a weight.
    pub(super) fn backends(&self, meta: &Meta, rule: &Rule) -> Vec<Weighted> {
        let weighted = rule.backends.iter().filter(|(_, weight, _)| *weight > 0 && rule.effects.is_some());
        weighted
            .map(|(to, weight, changes)| Weighted {
                cluster: self.cluster(meta, to),
                weight: *weight,
                changes: changes.clone(),
            })
            .collect()
    }

    fn routes<'r>(
        &self,
        meta: &Meta,
        rule: &'r Rule,
        owner: usize,
    ) -> impl Iterator<Item = (Rank, Rc<Route>)> + use<'r> {
        // For gRPC, Envoy makes UNAVAILABLE of it.
        let failure = if meta.kind == kind::GRPC { 503 } else { 500 };
        let (backends, effects) = (self.backends(meta, rule), rule.effects.clone().unwrap_or_default());
        let action = match effects.redirect {
            Some(to) => Action::Redirect(self.redirect(to)),
            None if backends.iter().all(|it| it.cluster.is_none()) => Action::Respond(failure),
            None => {
                let mirrors = effects.mirrors.iter().filter_map(|(to, share)| Some((self.cluster(meta, to)?, *share)));
                Action::Forward { backends, mirrors: mirrors.collect(), failure }
            }
        };
        rule.matches.iter().map(move |(rank, matches)| {
            (
                *rank,
                Rc::new(Route {
                    matches: matches.clone(),
                    action: action.clone(),
                    handling: effects.handling.clone(),
                    owner,
                }),
            )
        })
    }

    fn redirect(&self, to: Redirect) -> Redirect {
        let usual = |is_secure| if is_secure { 443 } else { 80 };
        let of_scheme = usual(to.scheme.as_ref().map_or(self.is_secure, |it| it == "https"));
        let port = to.port.unwrap_or(if to.scheme.is_some() { of_scheme } else { self.port });
        // Envoy would keep the port that the request has named.
        let must_be_said = port != of_scheme || (to.host.is_none() && self.port != usual(self.is_secure));
        Redirect { port: must_be_said.then_some(port), ..to }
    }

    fn cluster(&self, from: &Meta, to: &Reference) -> Option<Cluster> {
        let target = self.references.backend(from, to).ok()?;
        let mut tls = match self.references.backend_tls.of(target).filter(|_| self.begins_tls) {
            Some(valid) => Some(valid?.clone()),
            None => None,
        };
        if let Some((tls, certificate)) = tls.as_mut().zip(self.client_certificate) {
            tls.certificate = Some(certificate?.clone());
        }
        let is_h2c = self.follows_app_protocol && target.port.app_protocol.as_deref() == Some("kubernetes.io/h2c");
        let protocol = match from.kind {
            kind::GRPC => Protocol::Http2,
            kind::HTTP if is_h2c => Protocol::Http2,
            kind::HTTP if tls.is_some() => Protocol::Http1,
            kind::HTTP => self.protocol,
            _ => Protocol::OfClient,
        };
        Some(Cluster { backend: target.backend(), protocol, tls })
    }
}
