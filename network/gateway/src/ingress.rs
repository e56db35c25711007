//! Puts Ingresses into listeners: one for each dedicated Ingress, and one for all shared ones.

mod closed_paths;
mod fill;
mod hosts;
mod owners;
mod room;
mod shared;
mod spellings;

use std::sync::Arc;

use model::{EnvoyConfigName, Ingress, NewDefault, ServiceName};
use serde_json::Value;

use self::closed_paths::ClosedPaths;
use self::fill::fill;
use self::hosts::{Hosts, Tls};
pub use self::owners::Holders;
use self::shared::Shared;
use crate::host_ports::HostPorts;
use crate::listener::Settings;
use crate::{Options, Plan, Problem, Served, objects};

const NAME: &str = "cilium-ingress";
/// Who has the port of that object, in messages.
const SHARED: &str = "the shared Ingresses";
/// Cilium's default for an Ingress of its own on the host's network.
const HOST_PORT: u16 = 8080;

/// Where two Ingresses want the same, the older one gets it.
pub(crate) fn claim_host_ports(ingresses: &[&Ingress], options: &Options, ports: &mut HostPorts<'_>) {
    // With older defaults the shared Ingresses go before all others.
    let has_age = |ingress: &Ingress| !is_shared(ingress, options) || options.api.defaults.have(NewDefault::HostOwners);
    for ingress in ingresses.iter().filter(|_| options.ingress_hostnetwork_enabled) {
        let (port, who) = host_port(ingress, options);
        let object = if is_shared(ingress, options) { NAME.to_owned() } else { clusterwide_name(ingress) };
        ports.claim(port, who, if has_age(ingress) { &ingress.created } else { "" }, &object);
    }
}

/// The clusterwide object of an Ingress that is refused stays as it is, and so listens where it did.
pub(crate) fn keep_refused(plan: &mut Plan, ports: &mut HostPorts<'_>) {
    for ingress in plan.holders.iter().flat_map(Holders::refused) {
        let object = clusterwide_name(ingress);
        ports.keep_object(&object, &format!("the Ingress {}/{}", ingress.namespace, ingress.name));
        plan.kept_objects.insert(object);
    }
    if plan.holders.as_ref().is_some_and(Holders::has_refused_holder) {
        ports.keep_object(NAME, SHARED);
    }
}

/// Also returns who asks for it.
fn host_port(ingress: &Ingress, options: &Options) -> (u16, String) {
    match is_shared(ingress, options) {
        true => (options.ingress_hostnetwork_shared_listener_port, SHARED.to_owned()),
        false => (
            ingress.settings.host_port.unwrap_or(HOST_PORT),
            format!("the Ingress {}/{}", ingress.namespace, ingress.name),
        ),
    }
}

/// Why an Ingress does not get its port of the nodes.
fn port_problem(ingress: &Ingress, options: &Options, ports: &HostPorts<'_>) -> Option<Problem> {
    let (port, who) = host_port(ingress, options);
    let user = ports.other_user(port, &who).filter(|_| options.ingress_hostnetwork_enabled)?;
    let advice = match is_shared(ingress, options) {
        true => "move that one, or set --ingress-hostnetwork-shared-listener-port",
        false => "choose another in the annotation ingress.cilium.io/host-listener-port",
    };
    Some(Problem::of(ingress, format!("it is not served, because the port {port} is for {user}: {advice}")))
}

fn clusterwide_name(ingress: &Ingress) -> String {
    objects::name(&format!("{NAME}.{}.{}", ingress.namespace, ingress.name), 253, true)
}

pub(crate) fn add(
    plan: &mut Plan,
    mut ingresses: Vec<&Ingress>,
    options: &Options,
    own_namespace: &str,
    ports: &HostPorts<'_>,
) {
    ingresses.sort_by_key(|it| (&it.created, &it.namespace, &it.name));
    let closed = ClosedPaths::of(&ingresses, options);
    ingresses.retain(|ingress| port_problem(ingress, options, ports).map(|it| plan.problems.push(it)).is_none());
    let (shared, dedicated): (Vec<_>, Vec<_>) = ingresses.into_iter().partition(|it| is_shared(it, options));
    for ingress in dedicated {
        let mut own = no_hosts(ingress.settings.host_port.unwrap_or(HOST_PORT), options);
        let problems = fill(&mut own, ingress, &closed, options);
        plan.problems.extend(problems.into_iter().map(|message| Problem::of(ingress, message)));
        let service = add_dedicated(plan, ingress, &own, options);
        plan.served.push(served(ingress, service, options));
    }
    let earlier = plan.holders.take();
    plan.holders = earlier.as_ref().map(|_| Holders::default());
    let has_holders = earlier.as_ref().is_some_and(Holders::has_refused_holder);
    let service = ServiceName::try_new(own_namespace, &options.ingress_shared_lb_service_name).ok();
    let Some(service) = service.filter(|_| has_holders || !shared.is_empty()) else { return };
    let made =
        Shared { ingresses: shared, closed: &closed, holders: earlier.as_ref(), service: &service, options }.make();
    plan.served.extend(made.served.iter().map(|ingress| served(ingress, Some(service.clone()), options)));
    plan.problems.extend(made.problems);
    plan.holders = made.holders;
    plan.objects.push(made.object.into());
    plan.objects.push(objects::placeholder(&service).into());
    let kind = if options.ingress_hostnetwork_enabled { "ClusterIP" } else { "LoadBalancer" };
    plan.shared_service = Some(objects::service(&service, kind, [None; 2]));
}

fn no_hosts(host_port: u16, options: &Options) -> Hosts {
    Hosts {
        host_port: options.ingress_hostnetwork_enabled.then_some(host_port),
        settings: Settings {
            expects_proxy_protocol: options.enable_ingress_proxy_protocol,
            trusted_hops: options.ingress_default_xff_num_trusted_hops,
            translates_grpc_web: true,
            ignores_host_dot: options.api.defaults.have(NewDefault::HostOwners),
            ..Settings::default()
        },
        ..Hosts::default()
    }
}

fn served(ingress: &Ingress, service: Option<ServiceName>, options: &Options) -> Served {
    Served {
        namespace: Arc::clone(&ingress.namespace),
        name: Arc::clone(&ingress.name),
        service: service.filter(|_| !options.ingress_hostnetwork_enabled),
    }
}

fn is_shared(ingress: &Ingress, options: &Options) -> bool {
    options.shares(&ingress.settings)
}

/// Returns the name of its Service.
fn add_dedicated(plan: &mut Plan, ingress: &Ingress, listener: &Hosts, options: &Options) -> Option<ServiceName> {
    let Ingress { namespace, settings, .. } = ingress;
    let service_name =
        ServiceName::try_new(namespace, &objects::name(&format!("{NAME}-{}", ingress.name), 63, false)).ok()?;
    let mut service = match (listener.host_port, settings.is_node_port) {
        (Some(_), _) => objects::service(&service_name, "ClusterIP", [None; 2]),
        (None, true) => objects::service(&service_name, "NodePort", settings.node_ports),
        (None, false) => objects::service(&service_name, "LoadBalancer", settings.node_ports),
    };
    if let Some(class) = settings.balancer_class.as_ref().filter(|_| service["spec"]["type"] == "LoadBalancer") {
        service["spec"]["loadBalancerClass"] = class.as_str().into();
    }
    if settings.is_local && listener.host_port.is_none() {
        service["spec"]["externalTrafficPolicy"] = "Local".into();
    }
    for (field, all) in [("labels", &ingress.labels), ("annotations", &ingress.annotations)] {
        for (key, value) in all.iter().filter(|(key, _)| options.copies(key)) {
            let own = &mut service["metadata"][field][key];
            *own = own.as_str().unwrap_or(value).into();
        }
    }
    // Only a clusterwide object may take a port of the nodes, or use the default Secret.
    let is_foreign = |tls: &Tls| matches!(tls, Tls::Terminated(secret) if secret.namespace != *namespace);
    let name = match listener.host_port.is_some() || listener.tls.values().any(is_foreign) {
        true => EnvoyConfigName { namespace: "".into(), name: clusterwide_name(ingress).into() },
        false => EnvoyConfigName {
            namespace: Arc::clone(namespace),
            name: objects::name(&format!("{NAME}-{namespace}-{}", ingress.name), 253, true).into(),
        },
    };
    for mut object in [config(&name, listener, &service_name, options), objects::placeholder(&service_name), service] {
        objects::set_owner(&mut object, ("networking.k8s.io/v1", Ingress::KIND), &ingress.name, &ingress.uid);
        plan.objects.push(object.into());
    }
    Some(service_name)
}

fn config(name: &EnvoyConfigName, listener: &Hosts, service: &ServiceName, options: &Options) -> Value {
    let ports = if listener.tls.is_empty() { &[80][..] } else { &[80, 443] };
    objects::for_listener(name, &listener.listener(), (service, ports), &options.ingress_hostnetwork_nodelabelselector)
}
