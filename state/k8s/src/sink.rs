//! Writes objects to the tables, and reports what is wrong with them. Every source of objects ends here.

use std::path::Path;
use std::sync::Arc;

use crate::current::{Current, Tables};
use crate::files::Files;
use crate::last_valid::Copies;
use crate::report::Report;
use crate::source::ObjectEvent;
use crate::{ParseOptions, Reading};

/// The objects of a source, by the file that they come from.
pub(crate) struct ObjectSink {
    pub(crate) files: Files,
    pub(crate) report: Report,
    /// The last valid versions, which survive a restart.
    pub(crate) copies: Option<Copies>,
    pub(crate) current: Current,
    tables: Tables,
}

// === impl ObjectSink ===

impl ObjectSink {
    pub(crate) fn new(copies: Option<&Path>, options: ParseOptions, tables: Tables) -> Self {
        let open = |folder: &Path| {
            let opened = Copies::open(folder);
            opened.inspect_err(|error| tracing::warn!(%error, "valid objects are not kept for after a restart")).ok()
        };
        Self {
            current: Current::new(options.clone()),
            files: Files::new(options),
            report: Report::new(tables.alarms.clone(), tables.refused_policies.clone()),
            copies: copies.and_then(open),
            tables,
        }
    }

    /// Handles the new content of a file. With `is_kept`, its valid objects are saved for after a restart.
    pub(crate) fn read(
        &mut self,
        name: &Arc<str>,
        reading: Result<&Reading, &str>,
        is_kept: bool,
        events: &mut Vec<ObjectEvent>,
    ) {
        let copies = self.copies.as_ref().filter(|_| is_kept);
        let earlier = || copies.map(|copies| copies.load(name)).unwrap_or_default();
        let outcome = self.files.handle(name, reading, earlier);
        if let (Some(copies), Ok(reading)) = (copies, reading) {
            copies.save(name, &reading.documents, &self.files.taken(name), &outcome.held);
        }
        self.take(outcome, events);
    }

    /// Handles a file that is gone.
    pub(crate) fn remove(&mut self, name: &Arc<str>, events: &mut Vec<ObjectEvent>) {
        self.copies.iter().for_each(|copies| copies.remove(name));
        let outcome = self.files.remove(name);
        self.take(outcome, events);
    }

    fn take(&mut self, outcome: crate::files::Outcome, events: &mut Vec<ObjectEvent>) {
        for name in &outcome.touched {
            self.report.file(name, &self.files.findings(name));
        }
        events.extend(outcome.events);
    }

    /// Writes the changed objects to the tables.
    pub(crate) fn write(&mut self, events: Vec<ObjectEvent>) {
        self.current.handle(events, &self.tables);
    }
}
