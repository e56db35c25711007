//! Table `alarms`: problems that an operator should look at now.
//!
//! Written by the component that notices the problem, and read by the API. A row is deleted when its cause is gone.

use std::collections::BTreeSet;
use std::sync::Arc;

use statedb::{Row, Writer};

/// One problem.
#[derive(Debug, Clone, PartialEq)]
pub struct Alarm {
    /// The subject, e.g. `kvstore/east/ip/mass-delete`.
    pub name: Arc<str>,
    /// A sentence that describes the problem to people.
    pub message: Arc<str>,
    /// The kind of problem, without its place. Alarms with the same cause are shown as one; an alarm without a cause is
    /// shown alone.
    pub cause: Option<Arc<str>>,
    /// Whether the problem impairs this process. Probes restart a process that reports itself degraded, so this is
    /// `false` for problems of other nodes and for those that have no effect yet.
    pub degrades: bool,
}

// === impl Alarm ===

impl Alarm {
    /// An alarm for a problem that impairs this process.
    pub fn new(name: impl Into<Arc<str>>, message: impl Into<Arc<str>>) -> Self {
        Self { name: name.into(), message: message.into(), cause: None, degrades: true }
    }

    /// An alarm for a problem that people should know, but that does not impair this process.
    pub fn notice(name: impl Into<Arc<str>>, message: impl Into<Arc<str>>) -> Self {
        Self { degrades: false, ..Self::new(name, message) }
    }

    /// Sets the cause that this alarm shares with others.
    #[must_use]
    pub fn with_cause(self, cause: impl Into<Arc<str>>) -> Self {
        Self { cause: Some(cause.into()), ..self }
    }
}

impl Row for Alarm {
    type Key = Arc<str>;
    const TABLE: &'static str = "alarms";
    const COLUMNS: &'static [&'static str] = &["ALARM", "MESSAGE"];

    fn key(&self) -> Arc<str> {
        Arc::clone(&self.name)
    }

    fn cells(&self) -> Vec<String> {
        vec![self.name.to_string(), self.message.to_string()]
    }
}

/// Raises these alarms, and ends the others of `raised`, which has the names from the last call.
pub fn replace_alarms(table: &Writer<Alarm>, raised: &mut BTreeSet<Arc<str>>, alarms: Vec<Alarm>) {
    let names: BTreeSet<_> = alarms.iter().map(Row::key).collect();
    raised.difference(&names).for_each(|name| drop(table.delete(name)));
    alarms.into_iter().for_each(|alarm| _ = table.upsert(alarm));
    *raised = names;
}
