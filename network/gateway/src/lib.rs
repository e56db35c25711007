//! Makes the objects that bring requests into the cluster: CiliumEnvoyConfigs, and the Services that lead to them.
//!
//! ```text
//!   Ingresses ──ingress──> a Listener for each address ──resources──┐
//!   Gateways, routes ──api──> a Listener for each port ──resources──┤
//!   both ──> their Services ────────────────────────────────────────┼──> Plan
//!   Services with service.cilium.io/lb-l7 ──balancing───────────────┘
//! ```
//! It does no I/O. With an API server the operator writes the plan's objects; without one, each process makes them for itself.

pub mod api;
mod balancing;
mod fair_share;
mod host_ports;
mod ingress;
mod listener;
mod objects;
mod options;
mod resources;

use model::Service;
use tables::{RoutingObject, RoutingSpec};

use self::host_ports::{Held, HostPorts};

pub use ingress::Holders;
pub use objects::{MANAGED_BY, OWN_PERCENT, Plan, Problem, RANGES_POLICY, SERVICE_LABEL, SOURCE_RANGES, Served};
pub use options::Options;

/// The objects for these. `own_namespace` is that of the shared Service. `earlier` is the last plan with these options, or the default.
pub fn plan<'a>(
    earlier: Plan,
    objects: impl Iterator<Item = &'a RoutingObject>,
    services: impl Iterator<Item = &'a Service>,
    (of_gateways, lookup): (Vec<&api::Object>, &dyn api::Lookup),
    options: &Options,
    own_namespace: &str,
) -> Plan {
    let (mut plan, mut ingresses, mut is_default) = (Plan::default(), Vec::new(), false);
    (plan.cache.hasher, plan.cache.earlier) = (earlier.cache.hasher, earlier.cache.made);
    plan.holders = earlier.holders;
    for object in objects.filter(|_| options.enable_ingress_controller) {
        match &object.spec {
            RoutingSpec::Ingress(ingress) => ingresses.push(&**ingress),
            RoutingSpec::Class { is_default: said } => is_default = *said,
            RoutingSpec::Config(_) => {}
        }
    }
    ingresses.retain(|ingress| ingress.has_class || is_default);
    let mut held = earlier.host_ports;
    held.extend(plan.holders.iter_mut().flat_map(|holders| std::mem::take(&mut holders.ports)));
    let mut of_ingresses = HostPorts::new(&held, plan.holders.is_some(), options);
    let mut apart = of_ingresses.clone();
    ingress::keep_refused(&mut plan, &mut of_ingresses);
    ingress::claim_host_ports(&ingresses, options, &mut of_ingresses);
    let gateways_ports = if host_ports::are_shared(options) { &mut of_ingresses } else { &mut apart };
    api::add(&mut plan, of_gateways, lookup, &options.api, gateways_ports);
    ingress::add(&mut plan, ingresses, options, own_namespace, &of_ingresses);
    held.retain(|port| {
        plan.kept_objects.contains(&port.object)
            || port.gateway.as_ref().is_some_and(|gateway| plan.kept.contains(gateway))
    });
    held.extend(plan.objects.iter().filter_map(|object| Held::by(object)));
    plan.host_ports = held;
    if options.balances_requests() {
        plan.objects
            .extend(services.filter_map(|service| balancing::config(service, &plan.routed, options)).map(Into::into));
    }
    plan.cache.earlier.clear();
    plan
}
