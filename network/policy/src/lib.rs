//! Computes policy map rows from rules and identities.
//!
//! ```text
//!   policy-rules ──> sets: which rules protect which local identity ─┐
//!   identities ────> SelectorCache: which identities a peer selects ─┴─> Core ──> policy-map, policy-progress
//! ```
//! When an identity is added, only the selectors that its labels could match are evaluated, and only the sets that use
//! them are updated. So the cost depends on the change, not on the number of identities. A set contains the policy of
//! one local identity; all endpoints with this identity share it.
//!
//! An entity takes one row for each of its [aggregates](model::Aggregates), however many identities these have.
//!
//! Rows with HTTP or TLS rules name a listener of Envoy, which [`Listeners`] chooses.
//!
//! Rows are counted before they are made. A set beyond its [`Limits`] gets two rows that deny everything, and the datapath
//! locks its endpoints down.
//!
//! This crate knows nothing of BPF layouts, Kubernetes objects (`k8s`
//! converts them) or the kvstore. Policy fails closed: in an enforced direction, the datapath denies everything that no
//! row allows.

mod core;
mod driver;
pub mod explain;
mod grants;
mod host;
mod listeners;
mod options;
mod peer;
mod resolved_rules;
mod rows;
mod selector_cache;
mod selector_row;
mod set_rows;

pub use self::core::{Core, RowOp};
pub use driver::{Inputs, Proxy, run};
pub use host::{Host, host_labels};
pub use listeners::{Lack, ListenerChanges, Listeners};
pub use options::{EnablePolicy, HttpRules, Limits, Options};
pub use peer::PeerKey;
pub use selector_cache::SelectorCache;
pub use selector_row::SelectorRow;
