//! BackendTLSPolicies: which one counts for a port, and the status of each at the Gateways that use it.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::attach::Attached;
use super::gateways::Gateway;
use super::references::{References, Target};
use super::spec::{AltName, BackendTls, BackendValidation, Reference};
use super::status::Fault;
use super::{CONTROLLER, GROUP, Meta, Object, Spec, Status, kind};
use crate::listener::Origination;

/// The most that a status may have.
const MAX_ANCESTORS: usize = 16;

/// The namespace and name of a Service, and the name of a port unless it is for all.
type Section<'a> = (&'a str, &'a str, Option<&'a str>);

#[derive(Default)]
pub(super) struct Policies<'a> {
    all: Vec<Policy<'a>>,
    /// The position of the oldest.
    by_section: BTreeMap<Section<'a>, usize>,
}

struct Policy<'a> {
    meta: &'a Meta,
    spec: &'a BackendTls,
    tls: Result<Origination, Fault>,
    unresolved: Option<Fault>,
}

impl<'a> Policies<'a> {
    pub(super) fn new(objects: &[&'a Object], references: &References<'_>) -> Self {
        let mut policies = Self::default();
        for Object { meta, spec } in objects {
            let Spec::BackendTls(spec) = spec else { continue };
            let (tls, unresolved) = origination(meta, &spec.validation, references);
            let policy = Policy { meta, spec, tls, unresolved };
            policy.sections().for_each(|section| _ = policies.by_section.entry(section).or_insert(policies.all.len()));
            policies.all.push(policy);
        }
        policies
    }

    /// `None` if no policy is for this port. It gets no requests if its policy is invalid.
    pub(super) fn of(&self, Target { service, port }: Target<'_>) -> Option<Option<&Origination>> {
        let find = |section| self.by_section.get(&(service.namespace(), service.name(), section)).copied();
        Some(self.all[find(Some(&port.name)).or_else(|| find(None))?].tls.as_ref().ok())
    }

    pub(super) fn add_statuses(
        &self,
        statuses: &mut Vec<Status>,
        gateways: &[Gateway<'_>],
        routes: &[Attached<'_>],
        references: &References<'_>,
    ) {
        let mut users: BTreeMap<(&str, &str), BTreeSet<usize>> = BTreeMap::new();
        for (index, gateway) in gateways.iter().enumerate().filter(|_| !self.all.is_empty()) {
            let listeners = gateway.listeners.iter().filter(|it| it.decrypts());
            for route in listeners.flat_map(|it| it.routes.keys()).map(|at| &routes[*at]) {
                for target in route.spec.references().filter_map(|(_, to)| references.backend(route.meta, to).ok()) {
                    users.entry((target.service.namespace(), target.service.name())).or_default().insert(index);
                }
            }
        }
        for (index, policy) in self.all.iter().enumerate() {
            let Policy { meta, tls, unresolved, .. } = policy;
            let older = policy.sections().map(|section| self.by_section[&section]).find(|first| *first != index);
            let conflict = older.map(|first| {
                Fault::new("Conflicted", format!("the older {} has the same target", self.all[first].meta))
            });
            let conditions = [
                meta.unless("Accepted", conflict.as_ref().or(tls.as_ref().err())),
                meta.unless("ResolvedRefs", unresolved.as_ref()),
            ];
            let ancestors: BTreeSet<_> =
                policy.sections().filter_map(|(namespace, name, _)| users.get(&(namespace, name))).flatten().collect();
            let ancestor = |at: &usize| {
                let Meta { namespace, name, .. } = gateways[*at].meta;
                let named = json!({"group": GROUP, "kind": kind::GATEWAY, "namespace": **namespace, "name": **name});
                json!({"ancestorRef": named, "controllerName": CONTROLLER, "conditions": conditions})
            };
            let ancestors: Vec<_> = ancestors.into_iter().take(MAX_ANCESTORS).map(ancestor).collect();
            statuses.push(meta.status(json!({"ancestors": ancestors})));
        }
    }
}

impl<'a> Policy<'a> {
    fn sections(&self) -> impl Iterator<Item = Section<'a>> + use<'a> {
        let (namespace, is_service) =
            (&*self.meta.namespace, |it: &&Reference| it.kind_or("", "Service") == ("", "Service"));
        self.spec
            .target_refs
            .iter()
            .filter(is_service)
            .map(move |it| (namespace, &*it.name, it.section_name.as_deref()))
    }
}

/// Also returns why a reference cannot be followed.
fn origination(
    meta: &Meta,
    validation: &BackendValidation,
    references: &References<'_>,
) -> (Result<Origination, Fault>, Option<Fault>) {
    let invalid = |why: &str| (Err(Fault::new("Invalid", format!("spec.validation.{why}"))), None);
    let name = |it: &AltName| match it.r#type.as_str() {
        "Hostname" => Some(("DNS", it.hostname.as_ref()?.as_str().to_owned())),
        "URI" => Some(("URI", it.uri.clone()?)),
        _ => None,
    };
    let Some(mut names) = validation.subject_alt_names.iter().map(name).collect::<Option<Vec<_>>>() else {
        return invalid("subjectAltNames: write the type Hostname with a hostname, or URI with a uri");
    };
    let server_name = validation.hostname.as_str().to_owned();
    names.extend(names.is_empty().then(|| ("DNS", server_name.clone())));
    let (authorities, unresolved) = match validation.well_known.as_deref() {
        Some("System") if validation.ca_certificate_refs.is_empty() => (None, None),
        Some(_) => return invalid("wellKnownCACertificates: write System, and no caCertificateRefs"),
        None => references.authorities(meta, &validation.ca_certificate_refs, "InvalidKind"),
    };
    let tls = match &unresolved {
        Some(fault) if authorities.is_none() => Err(Fault::new("NoValidCACertificate", &fault.message)),
        _ => Ok(Origination { server_name, names, authorities, certificate: None }),
    };
    (tls, unresolved)
}
