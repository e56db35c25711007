//! Hubble's API, for all who speak it: agents, the relay and the commands.
//!
//! ```text
//!   pb::Flow ──Filters──> chosen ──Mask──> bytes ──transport──> gRPC, over a Unix socket or TLS
//!       └──json──> a line of an exported file, and back
//! ```
//! It knows nothing of tables or packets, and records nothing.

mod endpoint;
mod filter;
mod flow;
pub mod json;
pub mod kind;
mod mask;
pub mod pb;
pub mod time;
pub mod transport;

pub use endpoint::{Endpoint, EndpointFields};
pub use filter::{Filters, InvalidFilter};
pub use mask::{InvalidMask, Mask};

/// What our servers say that they are.
pub const VERSION: &str = concat!("causeway v", env!("CARGO_PKG_VERSION"));
/// Where an agent serves its own node.
pub const SOCKET_NAME: &str = "hubble.sock";

/// The name in the certificate of a node. One certificate for `*.CLUSTER.hubble-grpc.cilium.io` serves a whole cluster.
pub fn server_name(cluster: &str, node: &str) -> String {
    format!("{}.{}.hubble-grpc.cilium.io", node.replace('.', "-"), cluster.replace('.', "-"))
}
