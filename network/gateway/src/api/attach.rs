//! Attaches routes to the listeners and Services that they name, and keeps what their status says.

use std::collections::BTreeMap;

use model::{Protocol, ServiceName};
use serde_json::{Value, json};

use super::gateways::Gateway;
use super::references::References;
use super::spec::{FromNamespaces, Reference};
use super::status::Fault;
use super::{CONTROLLER, GROUP, Meta, Object, Route, Spec, Status, hostname, kind};

pub(super) struct Attached<'a> {
    pub(super) meta: &'a Meta,
    pub(super) spec: &'a Route,
    /// Those that are ours.
    pub(super) parents: Vec<Parent<'a>>,
    unresolved: Option<Fault>,
}

pub(super) struct Parent<'a> {
    reference: &'a Reference,
    /// The ports at which the route is served.
    pub(super) ports: Result<Vec<u16>, Fault>,
    pub(super) place: Place<'a>,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Place<'a> {
    /// By namespace and name, also for its ListenerSets.
    Gateway(&'a str, &'a str),
    Service(&'a str),
}

/// All routes, from the oldest.
pub(super) fn all<'a>(
    objects: &[&'a Object],
    gateways: &mut [Gateway<'a>],
    references: &References<'_>,
) -> Vec<Attached<'a>> {
    let mut owners = BTreeMap::new();
    for (index, gateway) in gateways.iter().enumerate() {
        let metas = gateway.sets.iter().map(|(set, _)| *set).chain([gateway.meta]);
        owners.extend(metas.map(|meta| ((meta.kind, &*meta.namespace, &*meta.name), (index, meta))));
    }
    let mut routes = Vec::new();
    for Object { meta, spec } in objects {
        let Spec::Route(spec) = spec else { continue };
        let mut route = Attached { meta, spec, parents: Vec::new(), unresolved: None };
        for reference in &spec.parents {
            let ((group, kind), namespace) =
                (reference.kind_or(GROUP, kind::GATEWAY), reference.namespace_or(&meta.namespace));
            let (ports, place) = match (group, owners.get(&(kind, namespace, &*reference.name))) {
                (GROUP, Some((index, owner))) => {
                    let gateway = &mut gateways[*index];
                    let place = Place::Gateway(&gateway.meta.namespace, &gateway.meta.name);
                    (route.join_listeners(routes.len(), reference, gateway, owner, references), place)
                }
                ("" | "core", _) if kind == "Service" => {
                    (route.join_service(reference, references), Place::Service(&reference.name))
                }
                _ => continue,
            };
            route.parents.push(Parent { reference, ports, place });
        }
        let fault = |(rule, to)| Some(references.backend(meta, to).err()?.at(&format!("spec.rules[{rule}]")));
        route.unresolved = spec.references().filter(|_| !route.parents.is_empty()).find_map(fault);
        routes.push(route);
    }
    routes
}

impl Attached<'_> {
    fn join_listeners(
        &self,
        position: usize,
        reference: &Reference,
        gateway: &mut Gateway<'_>,
        owner: &Meta,
        references: &References<'_>,
    ) -> Result<Vec<u16>, Fault> {
        let (mut ports, mut fault) = (Vec::new(), ("NoMatchingParent", "no listener has this sectionName and port"));
        for entry in gateway.listeners.iter_mut().filter(|entry| std::ptr::eq(entry.owner, owner)) {
            if !names(reference, &entry.spec.name, entry.port().0) {
                continue;
            }
            let allowed = &entry.spec.allowed_routes.namespaces;
            if !entry.kinds.contains(&self.meta.kind)
                || !references.admits(allowed, FromNamespaces::Same, &owner.namespace, &self.meta.namespace)
            {
                if fault.0 == "NoMatchingParent" {
                    fault = (
                        "NotAllowedByListeners",
                        "no listener allows routes of this kind and namespace: see its allowedRoutes",
                    );
                }
                continue;
            }
            let hosts = hostname::intersection(entry.hostname(), &self.spec.hostnames);
            fault = ("NoMatchingListenerHostname", "no listener has a hostname in common with the route");
            if !hosts.is_empty() {
                ports.push(entry.port().0);
                entry.routes.insert(position, hosts);
            }
        }
        if ports.is_empty() { Err(Fault::new(fault.0, format!("the {owner}: {}", fault.1))) } else { Ok(ports) }
    }

    fn join_service(&self, reference: &Reference, references: &References<'_>) -> Result<Vec<u16>, Fault> {
        let (namespace, name) = (&*self.meta.namespace, &reference.name);
        let fault = |reason, why: &str| Err(Fault::new(reason, format!("the Service {name}: {why}")));
        if ![kind::HTTP, kind::GRPC].contains(&self.meta.kind) {
            return fault("NotAllowedByListeners", "only an HTTPRoute or a GRPCRoute can have it as a parent");
        }
        if reference.namespace_or(namespace) != namespace {
            return fault("NotAllowedByListeners", "only a route of its own namespace can have it as a parent");
        }
        let Some(service) = ServiceName::try_new(namespace, name).ok().and_then(|it| references.lookup.service(&it))
        else {
            return fault("NoMatchingParent", "it does not exist");
        };
        let ports = service.ports.iter().filter(|it| it.proto == Protocol::Tcp && names(reference, &it.name, it.port));
        match Vec::from_iter(ports.map(|it| it.port)) {
            _ if service.headless || service.traits.is_external_name => {
                fault("NoMatchingParent", "it has no cluster IP")
            }
            ports if ports.is_empty() => fault("NoMatchingParent", "it has no such port of TCP"),
            ports => Ok(ports),
        }
    }

    /// Notes that there is no room for it at a port.
    pub(super) fn leave_out(&mut self, place: Place<'_>, port: u16, why: &str) {
        let is_there =
            |it: &&mut Parent<'_>| it.place == place && it.ports.as_ref().is_ok_and(|ports| ports.contains(&port));
        self.parents.iter_mut().filter(is_there).for_each(|parent| parent.ports = Err(Fault::new("NoRoom", why)));
    }

    pub(super) fn status(&self) -> Status {
        let (meta, rules) = (self.meta, &self.spec.rules);
        let mistake = rules
            .iter()
            .enumerate()
            .find_map(|(index, rule)| Some(format!("spec.rules[{index}].{}", rule.mistake.as_ref()?)));
        let is_useless = !rules.iter().any(super::rules::Rule::is_served);
        let invalid = mistake.as_ref().filter(|_| is_useless).map(|why| Fault::new("UnsupportedValue", why));
        let parent = |Parent { reference, ports, .. }: &Parent<'_>| {
            let refusal = ports.as_ref().err().or(invalid.as_ref());
            let mut conditions =
                vec![meta.unless("Accepted", refusal), meta.unless("ResolvedRefs", self.unresolved.as_ref())];
            // The specification asks for the first two words.
            let partly =
                |why| meta.condition("PartiallyInvalid", true, "UnsupportedValue", &format!("Dropped Rule: {why}"));
            conditions.extend(mistake.as_ref().filter(|_| refusal.is_none()).map(partly));
            json!({"parentRef": reference, "controllerName": CONTROLLER, "conditions": conditions})
        };
        meta.status(json!({"parents": self.parents.iter().map(parent).collect::<Value>()}))
    }
}

fn names(reference: &Reference, section: &str, port: u16) -> bool {
    reference.section_name.as_ref().is_none_or(|it| it == section) && reference.port.is_none_or(|it| it == port)
}
