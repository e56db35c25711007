//! Lets `causeway doctor` on one host reach every node of the cluster, through the cluster's store.
//!
//! ```text
//!   doctor ──local API──> ask ──> doctor/requests/<id> ──each agent──> answer: runs `causeway doctor --this-node`
//!                          ^────── doctor/answers/<id>/<node> <───────────┘
//! ```
//! A request is a key without content, so it cannot choose what a node contacts: that is always its own store, its
//! remote clusters and the nodes in its table. Request and answers share one short lease, so nothing stays behind.

mod answer;
mod ask;
mod paths;

pub(crate) use answer::{Inputs, answer};
pub(crate) use ask::ask;
pub(crate) use paths::Prober;

/// Size limit of an answer in bytes: 32 findings and the names of 511 clusters fit.
const MAX_ANSWER: usize = 64 << 10;
