//! Faults against the demo, and checks of what must hold meanwhile. `cli/chaos` uses the same checks and reports for
//! installed clusters.
//!
//! ```text
//!   runner    for each scenario: start probes, run it, wait until the mesh has converged, stop probes, check, report
//!     ├─ scenarios   SCENARIOS, the list of all; a file below scenarios/ for each thing that is broken
//!     │    └─ run    what a scenario may use: the mesh, the probes, the log of what it does
//!     ├─ repair      what an interrupted scenario left broken
//!     └─ report      checks, timeline and figures as text, table, JSON and HTML
//! ```
//! A scenario only breaks and repairs. Everything else is the same for all: datagrams at 100 a second and long-lived
//! connections on allowed and forbidden paths, logged at both ends; positive controls; and a comparison of a fresh list of
//! every store with a raw dump of every node's maps. A scenario that shows no sign of its fault fails.
//!
//! It knows processes, links, files and stores from the outside only: nothing of the product is linked in here but the
//! layout of its maps.

mod checks;
mod churn;
mod clock;
mod consistency;
mod figures;
mod map_faults;
mod paths;
mod positive_controls;
mod probes;
mod repair;
mod report;
mod run;
mod runner;
mod scenario;
mod scenarios;
mod timeline;

pub use checks::{Affected, Check, ExpectedLoss, ProbeLog, Traffic};
pub use consistency::kernel::ipcache;
pub use figures::Figures;
pub use paths::{Path, PathKind};
pub use report::{Report, ScenarioReport};
pub use runner::{Options, run};
pub use scenario::Scenario;
pub use scenarios::SCENARIOS;
pub use timeline::{EntryKind, Span, SpanKind, Timeline};
