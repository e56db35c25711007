//! Names the alarms about stores and remote clusters in a metric, so that an alert says which cluster it is about.

use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{IntGaugeVec, Opts, Registry};
use statedb::Reader;
use tables::Alarm;

/// Alarms with these prefixes are a few per cluster. Others can be as many as there are objects.
const PREFIXES: [&str; 3] = ["kvstore/", "kvstoremesh/", "clustermesh/"];

#[derive(Clone)]
struct Alarms {
    table: Reader<Alarm>,
    /// Filled from the table at each request.
    gauges: IntGaugeVec,
}

/// Registers `causeway_mesh_alarm`.
///
/// # Panics
///
/// When it is registered already.
pub fn observe_alarms(alarms: Reader<Alarm>, registry: &Registry) {
    let options = Opts::new("causeway_mesh_alarm", "Alarms about stores and remote clusters that are on");
    let gauges = IntGaugeVec::new(options, &["name"]).expect("the name is a constant that parses");
    runtime::metrics::register(registry, Alarms { table: alarms, gauges });
}

impl Collector for Alarms {
    fn desc(&self) -> Vec<&Desc> {
        self.gauges.desc()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let alarms = self.table.snapshot();
        let named = alarms.iter().filter(|alarm| PREFIXES.iter().any(|prefix| alarm.name.starts_with(prefix)));
        self.gauges.reset();
        named.for_each(|alarm| self.gauges.with_label_values(&[&*alarm.name]).set(1));
        self.gauges.collect()
    }
}
