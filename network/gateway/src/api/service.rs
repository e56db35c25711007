//! The objects that are made for a Gateway: its Service, and a CiliumClusterwideEnvoyConfig for each port.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::{EnvoyConfigName, NewDefault, Protocol as Transport, ServiceName, UdpRoute};
use serde_json::{Value, json};

use super::attach::{Attached, Place};
use super::gateways::Gateway;
use super::listeners::{self, Entry};
use super::ports::Port;
use super::references::References;
use super::routes::Context;
use super::spec::Parameters;
use super::{Options, class, kind};
use crate::listener::{Listener, OfGuests, Protocol};
use crate::{Plan, objects};

/// The label of the Services of Gateways.
pub const SERVICE_LABEL: &str = "io.cilium.gateway/owning-gateway";
/// The annotation of all objects of a Gateway, with its `NAMESPACE/NAME`.
pub const OWNER: &str = "causeway/gateway";

/// The type of the Service.
pub(super) fn kind<'a>(parameters: &'a Parameters, options: &Options) -> &'a str {
    match options.gateway_api_hostnetwork_enabled {
        true => "ClusterIP",
        false => parameters.service.r#type.as_deref().unwrap_or("LoadBalancer"),
    }
}

impl Gateway<'_> {
    pub(super) fn service_name(&self) -> Option<ServiceName> {
        ServiceName::try_new(
            &self.meta.namespace,
            &objects::name(&format!("cilium-gateway-{}", self.meta.name), 63, false),
        )
        .ok()
    }

    /// The value of [`OWNER`].
    pub(super) fn owner_name(&self) -> String {
        format!("{}/{}", self.meta.namespace, self.meta.name)
    }

    pub(super) fn config_name(&self, (port, transport): (u16, Transport)) -> EnvoyConfigName {
        let (prefix, meta) = (EnvoyConfigName::OF_GATEWAY, self.meta);
        let name = format!("{prefix}{}.{}.{}", meta.namespace, meta.name, port_name(port, transport));
        EnvoyConfigName { namespace: "".into(), name: objects::name(&name, 253, true).into() }
    }

    pub(super) fn add_objects(
        &self,
        plan: &mut Plan,
        routes: &mut [Attached<'_>],
        references: &References<'_>,
        options: &Options,
    ) {
        let earlier = plan.objects.len();
        self.add_as_if_accepted(plan, routes, references, options);
        if self.parameters.is_err() {
            plan.kept.insert(self.owner_name());
            plan.successors.extend(plan.objects.drain(earlier..));
        }
    }

    fn add_as_if_accepted(
        &self,
        plan: &mut Plan,
        routes: &mut [Attached<'_>],
        references: &References<'_>,
        options: &Options,
    ) {
        let (meta, mut ports) = (self.meta, BTreeMap::<_, BTreeMap<_, &Entry<'_>>>::new());
        let owner = self.owner_name();
        let Some(service) = self.service_name() else { return };
        let defaults = Parameters::default();
        let parameters = self.of_class.unwrap_or(&defaults);
        for entry in self.listeners.iter().filter(|entry| entry.mode.is_ok()) {
            ports.entry(entry.port()).or_default().insert(entry.hostname().map(str::to_owned), entry);
        }
        // It keeps its address while a mistake leaves it without a listener.
        let declared: BTreeSet<_> = self.listeners.iter().map(Entry::port).take(1).collect();
        let served = if ports.is_empty() { declared } else { ports.keys().copied().collect() };
        let owned = |mut object: Value| {
            object["metadata"]["annotations"][OWNER] = owner.as_str().into();
            objects::set_owner(&mut object, (&meta.api_version, kind::GATEWAY), &meta.name, &meta.uid);
            object
        };
        let made = [self.service(&service, &served, parameters, options), objects::placeholder(&service)];
        plan.objects.extend(made.into_iter().filter(|_| !served.is_empty()).map(|it| owned(it).into()));
        for ((port, transport), entries) in ports {
            let context = Context {
                references,
                port,
                is_secure: false,
                protocol: if options.follows_app_protocol() { Protocol::Http1 } else { Protocol::OfClient },
                follows_app_protocol: options.follows_app_protocol(),
                begins_tls: true,
                client_certificate: self.client_certificate.as_ref().map(|it| it.as_ref().ok()),
            };
            let name = self.config_name((port, transport));
            if transport == Transport::Udp {
                let oldest = entries.values().find_map(|entry| entry.routes.keys().next());
                plan.objects
                    .extend(oldest.map(|at| owned(udp(&name, (&service, port), &routes[*at], references)).into()));
                continue;
            }
            let build = |routes: &[Attached<'_>], left_out: &BTreeSet<usize>| Listener {
                host_port: options.gateway_api_hostnetwork_enabled.then_some(port),
                settings: class::settings(parameters, options),
                of_guests: self.of_guests(&entries),
                weights: weights(&entries, options),
                ..Port { entries: &entries, context, options, routes, left_out }.listener()
            };
            let nodes = &options.gateway_api_hostnetwork_nodelabelselector;
            let write = |listener: &Listener| owned(objects::for_listener(&name, listener, (&service, &[port]), nodes));
            plan.add_port(&name, routes, (Place::Gateway(&meta.namespace, &meta.name), port), build, write);
        }
    }

    fn of_guests(&self, entries: &BTreeMap<Option<String>, &Entry<'_>>) -> OfGuests {
        let of_guests: Vec<_> = entries.values().filter(|entry| entry.owner.namespace != self.meta.namespace).collect();
        match of_guests.len() {
            0 => OfGuests::Nothing,
            count if count == entries.len() => OfGuests::All,
            _ => OfGuests::Bytes(of_guests.iter().map(|entry| entry.memory_of_tls()).sum()),
        }
    }

    fn service(
        &self,
        name: &ServiceName,
        ports: &BTreeSet<(u16, Transport)>,
        parameters: &Parameters,
        options: &Options,
    ) -> Value {
        let (infrastructure, own) = (&self.spec.infrastructure, objects::name(&self.meta.name, 63, true));
        let mut service = objects::object("v1", "Service", name.namespace(), name.name());
        let mut labels: BTreeMap<_, _> =
            options.gateway_api_service_labels.iter().cloned().chain(infrastructure.labels.clone()).collect();
        let ours = [(SERVICE_LABEL, &*own), ("gateway.networking.k8s.io/gateway-name", &own), crate::MANAGED_BY];
        labels.extend(ours.map(|(key, value)| (key.to_owned(), value.to_owned())));
        (service["metadata"]["labels"], service["metadata"]["annotations"]) =
            (json!(labels), json!(infrastructure.annotations));
        if !self.ips.is_empty() {
            let ips: Vec<_> = self.ips.iter().map(ToString::to_string).collect();
            service["metadata"]["annotations"]["lbipam.cilium.io/ips"] = ips.join(",").into();
        }
        let port = |(port, transport): &(u16, Transport)| json!({"name": format!("port-{}", port_name(*port, *transport)), "port": port, "protocol": transport.to_string()});
        let kind = kind(parameters, options);
        let mut spec = json!(parameters.service);
        for (field, default) in [
            ("externalTrafficPolicy", &*options.gateway_api_service_externaltrafficpolicy),
            ("ipFamilyPolicy", "PreferDualStack"),
        ] {
            spec[field] = spec[field].as_str().unwrap_or(default).into();
        }
        (spec["type"], spec["ports"]) = (kind.into(), ports.iter().map(port).collect());
        // An API server refuses fields that the type does not have.
        let fits = |field: &str| match field {
            "externalTrafficPolicy" => kind != "ClusterIP",
            _ => kind == "LoadBalancer" || !field.to_lowercase().contains("loadbalancer"),
        };
        spec.as_object_mut()
            .into_iter()
            .for_each(|fields| fields.retain(|field, value| !value.is_null() && fits(field)));
        service["spec"] = spec;
        service
    }
}

/// With older defaults no namespace pays for its listeners.
fn weights(entries: &BTreeMap<Option<String>, &Entry<'_>>, options: &Options) -> BTreeMap<Arc<str>, usize> {
    let mut weights = BTreeMap::new();
    for entry in entries.values().filter(|_| options.defaults.have(NewDefault::EnvoyLimitsForNamespaces)) {
        *weights.entry(Arc::clone(&entry.owner.namespace)).or_default() += listeners::weight(entry.spec);
    }
    weights
}

fn port_name(port: u16, transport: Transport) -> String {
    if transport == Transport::Udp { format!("{port}-udp") } else { port.to_string() }
}

/// Datagrams pass no Envoy: agents give the port the backends of these Services.
fn udp(
    name: &EnvoyConfigName,
    (service, port): (&ServiceName, u16),
    route: &Attached<'_>,
    references: &References<'_>,
) -> Value {
    let valid = route.spec.rules.iter().filter(|rule| rule.effects.is_some()).flat_map(|rule| &rule.backends);
    let backends = valid.filter(|(_, weight, _)| *weight > 0).filter_map(|(to, weight, _)| {
        let target = references.backend(route.meta, to).ok()?;
        Some((target.service.clone(), target.port.port, *weight))
    });
    let route = UdpRoute { service: service.clone(), port, backends: backends.collect() };
    let mut config = objects::config(name, false, Vec::new(), Default::default());
    config["metadata"]["annotations"][UdpRoute::ANNOTATION] = route.to_string().into();
    config
}
