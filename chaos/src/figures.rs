//! What a scenario measures beside the traffic.

use serde::Serialize;

/// The measurements of one scenario; they are part of its report.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Figures {
    /// How long the scenario took.
    pub seconds: f64,
    /// When it was shortened: `ran 20 of 100 kills`.
    pub shortened: Option<String>,
    /// Shared keys that were there before and are not in the end; absent when others are due.
    pub keys_lost: Option<usize>,
    /// Seconds from the repair until every kernel held what the stores list.
    pub converged_s: Option<f64>,
}
