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

use self::host_ports::HostPorts;

pub use ingress::Holders;
pub use objects::{MANAGED_BY, OWN_PERCENT, Plan, Problem, SERVICE_LABEL, Served};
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
    let mut host_ports = HostPorts::new(plan.holders.as_ref().map(|it| it.ports.clone()).unwrap_or_default());
    ingress::claim_host_ports(&ingresses, options, &mut host_ports);
    api::add(&mut plan, of_gateways, lookup, &options.api, &mut host_ports);
    ingress::add(&mut plan, ingresses, options, own_namespace, &host_ports);
    if let Some(holders) = &mut plan.holders {
        holders.ports = plan.objects.iter().filter_map(|object| host_ports::held_by(object)).collect();
    }
    if options.balances_requests() {
        plan.objects
            .extend(services.filter_map(|service| balancing::config(service, &plan.routed, options)).map(Into::into));
    }
    plan.cache.earlier.clear();
    plan
}
