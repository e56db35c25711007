//! What a scenario is. The list of all of them is in `scenarios.rs`.

use anyhow::Result;

use crate::run::Run;

/// Breaks something in a running mesh and repairs it.
#[derive(Debug)]
pub struct Scenario {
    /// As `causeway chaos run` takes it.
    pub name: &'static str,
    /// What is broken, and what must hold.
    pub what: &'static str,
    /// About how long it takes, in seconds.
    pub seconds: u32,
    /// It breaks what only a mesh through API servers has.
    pub api_servers: bool,
    /// Breaks and repairs.
    pub(crate) run: fn(&mut Run) -> Result<()>,
    /// What must be true in the end.
    pub(crate) expected: Expected,
    /// `causeway chaos run all` leaves it out unless it is given `--long`.
    pub(crate) only_long: bool,
    /// It starts `causeway-next`, which is not installed with the rest.
    pub(crate) next_version: bool,
}

/// What must be true after a scenario.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Expected {
    /// Every check passes, and every eBPF map and every key in the stores is as before.
    SameState,
    /// Every check passes; addresses or identities may be others than before.
    Healthy,
    /// The scenario breaks the datapath itself, so every check must fail.
    ChecksFail,
}

// === impl Scenario ===

impl Scenario {
    pub(crate) const fn new(
        name: &'static str,
        what: &'static str,
        seconds: u32,
        run: fn(&mut Run) -> Result<()>,
        expected: Expected,
    ) -> Self {
        Self { name, what, seconds, api_servers: false, run, expected, only_long: false, next_version: false }
    }

    pub(crate) const fn needs_api_servers(self) -> Self {
        Self { api_servers: true, ..self }
    }

    pub(crate) const fn needs_next_version(self) -> Self {
        Self { next_version: true, ..self }
    }

    pub(crate) const fn only_long(self) -> Self {
        Self { only_long: true, ..self }
    }

    /// What is printed when a run of all leaves it out.
    pub(crate) fn left_out(&self) -> String {
        let need = if self.next_version { testbed::HOW_TO_GET_NEXT } else { "--long" };
        format!("ran 0 of 1 {}: it needs {need}", self.name)
    }
}
