//! The operator: does what only one process of a cluster may do. Of several operators, one leads.
//!
//! ```text
//!   lock causeway/v1/<cluster>/leader ──> leader ──┬── heartbeat        now and every minute             leased
//!                                                  ├── cluster-config   rewritten if it is wrong         no lease
//!                                                  ├── identities       unused numbers are deleted
//!                                                  ├── locks            stuck ones are deleted
//!                                                  ├── nodes            dead ones without a lease are deleted
//!                                                  ├── lost nodes       which most others cannot reach   leased
//!                                                  ├── ranges           of pod addresses, for nodes      no lease
//!                                                  ├── addresses        for Services that have none      no lease
//!                                                  ├── service exports  of the MCS API, if enabled       no lease
//!   services + backends ──exports──────────────────┴── global services  stale ones are deleted           no lease
//! ```
//! Every operator follows the cluster's state and computes what to write, but only the leader writes. When it loses the
//! lease of the lock, it stops immediately. Keys without a lease stay for as long as no operator runs. The next leader
//! deletes stale keys, but only after it has read every source completely.
//!
//! What goes to a Kubernetes API server is in `kubernetes`, which has an election of its own.
//!
//! Deliberately absent: the export of endpoint slices, and everything about the datapath.

mod args;
mod cluster_config;
mod cluster_options;
mod config;
mod database;
mod duties;
mod exposure;
mod identity_gc;
mod kubernetes;
mod leader;
mod lock_gc;
mod namespaces;
mod node_gc;
mod node_keys;
mod pod_ranges;
mod private_by_default;
mod process;
mod remote_clusters;
mod service_addresses;
mod service_imports;
mod services;
mod snapshots;
mod unreachable_nodes;

pub use args::{Args, default_pool};
pub use cluster_config::{Enforcer, REFILL_WINDOW};
pub use config::{Config, Remotes};
pub use identity_gc::Pace;
pub use kubernetes::{BgpOptions, KubernetesOptions};
pub use node_keys::NodeKeys;
pub use process::{run, start};
pub use service_addresses::ServiceRanges;
pub use service_imports::{Conflict, Merged, ServiceImport, merge};
