//! Computes frontends from services and their backends.
//!
//! ```text
//!   ips + identities ──selector────> backends ─┐
//!   EndpointSlices (k8s) ──────────> backends ─┼─ frontends(service) ──> frontends
//!   global-services (remote clusters) ─────────┤      affinity, readiness, family
//!   service-listeners (Envoy) ─────────────────┤
//!   service-addresses (our operator) ──────────┘
//!                                    (`present` removes local backends whose node is gone)
//! ```
//! If a Service has no EndpointSlice, its backends are the addresses of this cluster whose identity labels match its
//! selector. This is how clusters without Kubernetes work.
//!
//! This crate chooses the backends. `datapath` assigns service numbers and slots and fills the maps. The operator
//! writes global services to etcd, using [`global_service`].

mod address_conflicts;
mod addresses_in_use;
mod balance;
mod departed_nodes;
mod driver;
mod envoy_backends;
mod frontends;
mod global;
mod host_ports;
mod lingering;
mod listeners;
mod local_redirects;
mod location;
mod missing_address;
mod nearest;
mod port_backends;
mod precedence;
mod room;
mod selector_backends;
mod udp_routes;

pub use balance::{FrontendInputs, run_frontends};
pub use departed_nodes::{PresentInputs, run_present};
pub use driver::{BackendInputs, run_selector_backends};
pub use envoy_backends::{EnvoyInputs, run_envoy_backends};
pub use frontends::frontends;
pub use global::{add_topology, global_service};
pub use local_redirects::RedirectInputs;
pub use location::{Location, OwnNode};
pub use room::MapSizes;
pub use selector_backends::SelectorBackends;
