//! The node's BGP speaker.
//!
//! ```text
//!   objects, devices, Secrets ──plan──> peers ──speaker──> a task for each session <──> router
//!                                 │                          ^      │          ^
//!   frontends, pod ranges ──advertised──> bgp-advertised ────┘      │          └── bfd
//!                                            kernel <──import── bgp-received
//! ```
//! It originates routes, and passes none on from one peer to another. `session::core` and `bfd::core` are the protocols' state
//! machines, and `message` their bytes.

mod advertised;
mod bfd;
mod driver;
mod import;
mod listeners;
mod message;
mod metrics;
mod neighbors;
mod options;
mod peer;
mod plan;
mod report;
mod rows;
mod saved;
mod session;
mod speaker;

pub use driver::{Config, Inputs, start};
pub use options::Options;
pub use report::{RouteTable, State};
