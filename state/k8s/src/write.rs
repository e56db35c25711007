//! What Kubernetes gets back: status, Events, and Cilium's objects.
//!
//! ```text
//!   verdicts, node_status, cilium_objects, event ──rows──> table of `Write`s ──reconciler──> API server
//! ```
//! Pods and the datapath never wait for these writes, so an API server that refuses them or hangs harms no traffic.

mod balancer_status;
pub mod bgp;
pub mod cilium_objects;
mod condition;
mod event;
mod node_status;
pub mod object;
mod reconcile;
mod row;
pub(crate) mod verdicts;

pub use balancer_status::balancer_status;
pub use event::{ObjectRef, warning};
pub use node_status::{NodeStatusOptions, follow_nodes};
pub use reconcile::{Failures, reconcile, reconcile_routing};
pub use row::{Action, Write};
