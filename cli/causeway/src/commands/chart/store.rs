//! The chart's store: which nodes have a member, and how each of them starts.
//!
//! ```text
//!   placer ──writes──> the record (a ConfigMap) <──adds its address, or says that its data is gone── each store pod
//!     │                     └──> the members' addresses, which clients keep as a file
//!     ├──> labels Nodes and scales the Deployment, so that each member gets a pod, and binds the pods of an evictable store
//!     └──> adds, promotes and removes members of the store
//! ```
//! Only the placer decides that a cluster is founded. A pod that finds an empty disk or a restored snapshot reports that, and waits.

mod back_up;
mod candidates;
mod data_dir;
mod disk;
mod hand_over;
mod membership;
mod node;
mod own_address;
mod placer;
mod plan;
mod position;
mod record;
mod restore;
mod revoked;
mod scheduler;
mod serve;
mod stalls;
mod standing;
mod survey;
mod witness;
mod workload;

pub(crate) use back_up::BackUp;
pub(crate) use hand_over::HandOver;
pub(crate) use node::{LABEL, LEARNER};
pub(crate) use placer::Placer;
pub(crate) use restore::Restore;
pub(crate) use serve::Serve;
