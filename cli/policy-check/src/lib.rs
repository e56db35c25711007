//! Checks manifests without an agent, a kernel or a cluster: `causeway policy validate`, `test`, `simulate` and `suggest`.
//!
//! ```text
//!   files ──k8s──> documents ─┬─> validate: the state of each object
//!                             ├─> World: pods, nodes, rules ──> Agent: what one node would know ─┐
//!                             └─> PolicyTest: flows with the expected verdicts ──────────────────┴─> Report
//!   recorded flows ──> Recording ──> simulate: what a World would change; suggest: policies that allow them
//! ```
//! It has no policy logic of its own. Objects are parsed, addresses get their identities and rules are evaluated by the
//! code that agents run.

mod agent;
mod fit;
mod flow;
mod policy_test;
mod recording;
mod report;
mod simulate;
mod suggest;
mod validate;
mod world;

pub use agent::Agent;
pub use flow::{End, Flow};
pub use recording::Recording;
pub use report::{FlowResult, Report, run_tests};
pub use simulate::{Change, Simulation, simulate};
pub use suggest::{Scope, Suggestion, suggest};
pub use validate::{MAX_ROWS, ObjectState, State, validate, validate_for};
pub use world::{Judgement, Pod, Settings, World};

/// A file's name, and its documents or why it cannot be read.
pub type File = (std::sync::Arc<str>, Result<k8s::Reading, String>);
