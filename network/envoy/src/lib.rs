//! Runs one unmodified Envoy for the node, and gives it a listener for each set of rules, and the resources of CiliumEnvoyConfigs.
//!
//! ```text
//!   policy-listeners ─┬─ translate ──JSON──> resource ──> delta ──xds.sock──> Envoy ──access log──> events
//!   secrets ──────────┤                                     └── refusals ──> alarms
//!   envoy-backends ───┤
//!   routing-objects ──┴─ configs ──> service-listeners
//! ```
//! The kernel has chosen the listener by the identities of both ends, so Envoy needs to know none. A listener's rules are its
//! routes: they change for the next request of every open connection, and the last route answers 403.
//!
//! Envoy outlives the agent with what it has. Nothing is taken from it before all policy is known, and what it refuses is closed.

mod access_log;
pub mod admin;
mod assignment;
mod bootstrap;
mod configs;
mod core;
mod crashes;
mod delta;
mod driver;
mod namespace_limit;
mod options;
mod process;
mod resource;
mod route_search;
mod server;
mod translate;
mod unusable;

pub use self::core::alarm_of;
pub use bootstrap::bootstrap;
pub use configs::Ports;
pub use driver::{ConfigInputs, Inputs, run};
pub use options::{Folder, Options, Provider};
pub use process::supervise;
pub use server::{Streams, serve};
pub use translate::Settings;

#[expect(unreachable_pub, unused_qualifications, clippy::allow_attributes, reason = "generated")]
mod pb {
    tonic::include_proto!("envoy.service.discovery.v3");

    pub mod log {
        tonic::include_proto!("envoy.service.accesslog.v3");
    }
}
