//! The chart's store: which nodes have a member, and how each of them starts.
//!
//! ```text
//!   placer ──writes──> the record (a ConfigMap) <──adds its address, or says that its data is gone── each store pod
//!     │                     └──> the members' addresses, which clients keep as a file
//!     ├──> labels Nodes and scales the Deployment, so that each member gets a pod
//!     └──> adds, promotes and removes members of the store
//! ```
//! Only the placer decides that a cluster is founded. A pod that finds an empty disk reports that, and waits.

mod membership;
mod node;
mod own_address;
mod placer;
mod plan;
mod record;
mod serve;
mod workload;

pub(crate) use node::{LABEL, LEARNER};
pub(crate) use placer::Placer;
pub(crate) use serve::Serve;
