//! Merges the claims of all sources about an address prefix into one row, which the datapath uses.
//!
//! ```text
//!   endpoints (local) ─┐
//!   nodes ─────────────┼─ claims by prefix ──> the winner ── waits until policy knows its identity ──> ipcache
//!   ips (stores) ──────┘
//! ```
//! Precedence is the order of [`model::Source`]: local, own kvstore, remote clusters, pod CIDRs, restored from disk.
//! If two remote clusters claim the same prefix, the first claim wins, and the conflict is counted.
//! If the kernel's maps cannot hold all rows, the largest remote clusters lose some of theirs.
//!
//! Imported claims are not copied. A change only names a prefix, and the claims about it are then read from the tables.

mod capacity;
mod core;
mod driver;
mod node_claims;

pub use self::core::{Claim, Core, RowOp};
pub use capacity::MapSizes;
pub use driver::{Inputs, run};
pub use node_claims::{FloatingClaim, Own, TunnelsTo, floating_claims, node_claims, own_claims};
