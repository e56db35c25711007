//! Every node probes every other node, at the node's own address and through the overlay, as Cilium's agents do.
//!
//! ```text
//!   nodes ──> Core (who is due, what counts as down) ──> probes: ping, GET /hello on port 4240
//!                   └──> node-health, alarms <── answers ──┘
//!   answer(listener): the other side, on the node's addresses and in its health endpoint
//! ```
//! The interval between two probes of one node grows with the logarithm of the number of nodes, so that a node in a
//! cluster of 5,000 sends about 120 probes per second. A node that does not answer is probed again after 2 s, and
//! counts as down after three failed probes in a row.
//!
//! A single node's reports do not prove that another node is down: [`lost`] combines the reports of a whole cluster.
//! [`examine`] takes a closer look at the path to one node, when a person asks for it.
//! This crate changes no routes, addresses or backends.

mod core;
mod down_nodes;
mod driver;
mod interval;
mod node;
mod path;
mod ping;
mod probe;
mod responder;
mod verdict;

pub use self::core::{Core, Effect, Probe};
pub use driver::{Inputs, Options, run};
pub use interval::Frequency;
pub use node::{Exchange, NodeKey, ProbeResult, Target};
pub use path::{Path, PathOptions, examine};
pub use ping::ping;
pub use probe::greet;
pub use responder::answer;
pub use verdict::lost;
