//! Identities that are valid on this node only, and are in no store: those of CIDRs, of the addresses of DNS names and
//! of the Kubernetes API server, and of nodes that rules select by their labels.
//!
//! ```text
//!   rules, fqdn-addresses, nodes, backends of default/kubernetes ──> LocalIdentities ──> identities, cidr-identities
//! ```
//! Each such prefix gets labels, and prefixes with equal labels share a number.

mod core;
mod driver;
mod nodes;
mod numbers;

pub use self::core::{LocalIdentities, LocalOp};
pub use driver::{LocalInputs, run_local};
