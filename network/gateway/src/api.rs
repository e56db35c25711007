//! Gateway API: which objects attach to which, what is served, and the status of each.
//!
//! ```text
//!   GatewayClass ──class──> Gateway, ListenerSets ──listeners──┐
//!   routes ──rules (checked once)──attach──────────────────────┴─ports──> a Listener for each port ──room──> objects
//!         └──a Service as parent──mesh──> a Listener for each of its ports
//!   ReferenceGrants, Services, BackendTLSPolicies ──references, backend_tls──> backends
//! ```
//! Each port has a clusterwide CiliumEnvoyConfig, because routes of any namespace may attach. So nothing limits what it says but
//! the checks in `rules`.

mod attach;
mod backend_tls;
mod class;
mod filters;
mod gateways;
mod hostname;
mod listeners;
mod mesh;
mod object;
mod options;
mod ports;
mod references;
mod room;
mod routes;
mod rules;
mod service;
pub mod spec;
mod status;

use std::collections::BTreeMap;
use std::path::Path;

use model::{NewDefault, SecretName, Service, ServiceName};

pub use self::class::FEATURES;
pub use self::object::{CLASS, GROUP, KINDS, Meta, Object, Spec, kind};
pub use self::options::Options;
use self::references::References;
pub(crate) use self::room::Guests;
pub use self::rules::Route;
pub use self::service::{OWNER, SERVICE_LABEL};
pub use self::status::{CONTROLLER, Status};
use crate::Plan;
use crate::host_ports::HostPorts;

/// What objects of Gateway API refer to.
pub trait Lookup {
    fn service(&self, name: &ServiceName) -> Option<&Service>;
    /// The Service that has the backends of a ServiceImport.
    fn imported(&self, name: &ServiceName) -> Option<&Service>;
    fn namespace_labels(&self, name: &str) -> Option<&BTreeMap<String, String>>;
    /// # Errors
    /// Why the Secret is known to be no certificate with its key.
    fn check_certificate(&self, secret: &SecretName) -> Result<(), String>;
    /// The text of `ca.crt` in a ConfigMap.
    ///
    /// # Errors
    /// Why there is none.
    fn authorities(&self, config_map: &SecretName) -> Result<String, String>;
    /// Addresses or host names of a Gateway's load balancer; of the nodes if there is none. `None` if nobody knows them here.
    fn addresses(&self, balancer: Option<&ServiceName>) -> Option<Vec<String>>;
    /// Why an object of the Gateway `NAMESPACE/NAME` cannot be written.
    fn write_failure(&self, _gateway: &str) -> Option<&str> {
        None
    }
}

/// For [`Lookup::check_certificate`].
///
/// # Errors
/// Why the data of a Secret are no certificate with its key.
pub fn check_certificate(data: &BTreeMap<String, Vec<u8>>) -> Result<(), String> {
    let text = |key: &'static str| match data.get(key) {
        Some(bytes) => Ok((Path::new(key), std::str::from_utf8(bytes).unwrap_or_default())),
        None => Err(format!("it has no key {key}")),
    };
    certificates::check_pair(text("tls.crt")?, text("tls.key")?).map_err(|error| error.to_string())
}

/// Adds what these objects ask for, and their status.
pub(crate) fn add(
    plan: &mut Plan,
    mut objects: Vec<&Object>,
    lookup: &dyn Lookup,
    options: &Options,
    host_ports: &mut HostPorts<'_>,
) {
    // Where two want the same, the older one gets it.
    objects.sort_by_key(|it| (&it.meta.created, &it.meta.namespace, &it.meta.name, it.meta.kind));
    let references = References::new(&objects, lookup);
    let classes = class::accept(&objects, options, &mut plan.statuses);
    plan.guests = options.defaults.have(NewDefault::EnvoyLimitsForNamespaces).then(Default::default);
    let mut gateways = gateways::collect(plan, &objects, &classes, &references, options);
    if options.gateway_api_hostnetwork_enabled {
        gateways.iter().for_each(|gateway| gateway.claim_host_ports(host_ports));
        gateways.iter_mut().for_each(|gateway| gateway.take_host_ports(host_ports));
    }
    let mut routes = attach::all(&objects, &mut gateways, &references);
    for gateway in &gateways {
        gateway.add_objects(plan, &mut routes, &references, options);
        gateway.add_statuses(&mut plan.statuses, &references, options);
    }
    mesh::add(plan, &mut routes, &references);
    references.backend_tls.add_statuses(&mut plan.statuses, &gateways, &routes, &references);
    plan.statuses.extend(routes.iter().map(attach::Attached::status));
}
