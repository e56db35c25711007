//! The recorder without its task, its consumers and its servers, for `cargo xtask bench hubble`.

use hubble_flows::pb::Flow;
use model::DatapathEvent;

use crate::metrics::OwnCounters;
use crate::recorder::{Recorded, Recorder};
use crate::{Config, Tables};

pub struct BareRecorder {
    recorder: Recorder,
    recorded: Recorded,
}

impl BareRecorder {
    pub fn new(config: &Config, tables: &Tables) -> Self {
        let counters = OwnCounters::new(&prometheus::Registry::new());
        let (recorder, recorded) = Recorder::new(config, tables, &[], Vec::new(), counters);
        Self { recorder, recorded }
    }

    pub fn record(&mut self, batch: &[DatapathEvent]) {
        self.recorder.record(batch, &[]);
    }

    /// Makes flows of the latest records, as for a reader.
    pub fn read(&self, count: usize, reader: impl FnMut(Flow)) {
        let records = &self.recorded.latest.borrow().records;
        records.from(records.end().saturating_sub(count as u64)).map(|record| record.flow()).for_each(reader);
    }
}
