//! The `hubble_*` metrics: counters of flows, by the labels that the options choose.

mod context;
mod metric;
mod series;
mod spec;
#[cfg(test)]
mod tests;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hubble_flows::pb::LostEventSource;
use model::Prefix;
use prometheus::{IntCounter, IntCounterVec, Opts, Registry};

use self::metric::Metric;
use self::series::AllSeries;
use self::spec::{MetricsFile, Spec};
use crate::config_file::ConfigFile;
use crate::queue::Consumer;
use crate::record::{Loss, Record};
use crate::{Options, Tables};

/// How often series of pods that have gone are looked for. They are removed when they are found for the third time, so that
/// Prometheus has a minute for their last values.
const SWEEP: Duration = Duration::from_secs(30);

/// What Hubble counts of itself.
#[derive(Clone)]
pub(crate) struct OwnCounters {
    lost: IntCounterVec,
    /// Flows that the history, the exporters or the metrics have left out.
    pub(crate) skipped: IntCounterVec,
}

pub(crate) struct FlowMetrics {
    tables: Tables,
    file: Option<ConfigFile>,
    metrics: Vec<Metric>,
    series: AllSeries,
    skipped: IntCounter,
    next_sweep: Instant,
}

// === impl OwnCounters ===

impl OwnCounters {
    pub(crate) fn new(registry: &Registry) -> Self {
        let counter = |name, help, label| {
            let counter = IntCounterVec::new(Opts::new(name, help), &[label]).expect("the names are valid");
            runtime::metrics::register(registry, counter)
        };
        let counters = Self {
            lost: counter("hubble_lost_events_total", "Events that were lost before a reader got them.", "source"),
            skipped: counter("hubble_skipped_flows_total", "Flows that a consumer left out at its limit.", "consumer"),
        };
        for source in [
            LostEventSource::PerfEventRingBuffer,
            LostEventSource::ObserverEventsQueue,
            LostEventSource::HubbleRingBuffer,
        ] {
            counters.lose(Loss { source, count: 0, times: (0, 0) });
        }
        counters
    }

    pub(crate) fn lose(&self, loss: Loss) {
        self.lost.with_label_values(&[loss.source.as_str_name().to_lowercase()]).inc_by(loss.count);
    }
}

// === impl FlowMetrics ===

impl FlowMetrics {
    /// `None` if there are none.
    pub(crate) fn new(options: &Options, tables: Tables, registry: &Registry, counters: OwnCounters) -> Option<Self> {
        let specs = spec::parse(options.hubble_metrics.as_deref().unwrap_or_default());
        let file = options.hubble_dynamic_metrics_config_path.clone().map(ConfigFile::new);
        let metrics = match (specs.is_empty(), file.is_some(), options.hubble_metrics_server) {
            (true, false, _) => return None,
            (_, _, None) => Err("nobody could read them: set --hubble-metrics-server".to_owned()),
            (false, true, _) => {
                Err("give --hubble-metrics or --hubble-dynamic-metrics-config-path, not both".to_owned())
            }
            _ => of_specs(specs).map_err(|why| format!("--hubble-metrics: {why}")),
        };
        let metrics =
            metrics.inspect_err(|why| tables.report("metrics", Some(format!("flows are not counted: {why}")))).ok()?;
        tables.report("metrics", without_flows(&metrics));
        let series = AllSeries::new(options.hubble_metrics_max_series as usize);
        let (series, skipped) =
            (runtime::metrics::register(registry, series), counters.skipped.with_label_values(&["series"]));
        Some(Self { tables, file, metrics, series, skipped, next_sweep: runtime::now() + SWEEP })
    }

    /// A wrong file changes nothing. Metrics that are as before keep their values.
    fn reload(&mut self) {
        match self.file.as_mut().and_then(|file| file.changed(|file: MetricsFile| of_specs(file.metrics))) {
            None => {}
            Some(Err(why)) => self.tables.report("metrics", Some(format!("the metrics stay as they were: {why}"))),
            Some(Ok(metrics)) => {
                let is_kept = |old: &&Metric| metrics.iter().any(|new| new.has_labels_of(old));
                self.series.keep_only(&self.metrics.iter().filter(is_kept).map(Metric::name).collect::<Vec<_>>());
                self.metrics = metrics;
                self.tables.report("metrics", without_flows(&self.metrics));
            }
        }
    }

    pub(crate) fn sweep(&self) {
        let (ips, endpoints) = (self.tables.ips.snapshot(), self.tables.endpoints.snapshot());
        let full = self.series.sweep(|address: IpAddr, name: &str| {
            let (prefix, text) = (Prefix::host(address), address.to_string());
            ips.range(|key| key.0.cmp(&prefix)).any(|claim| claim.entry.texts.pod_name() == Some(name))
                || endpoints.by("ip", text.as_str()).any(|endpoint| *endpoint.pod_name == *name)
        });
        let problem =
            format!("{} has as many series as --hubble-metrics-max-series allows: use fewer labels", full.join(", "));
        self.tables.report("metric-series", (!full.is_empty()).then_some(problem));
    }
}

impl Consumer for FlowMetrics {
    fn take(&mut self, records: &[Arc<Record>]) {
        let mut series = self.series.lock();
        for flow in records.iter().map(|record| record.flow()) {
            for metric in &self.metrics {
                metric.count(&flow, &mut |family, values| {
                    if !series.add(metric, family, values, &flow) {
                        self.skipped.inc();
                    }
                });
            }
        }
    }

    fn tick(&mut self) {
        self.reload();
        if runtime::now() >= self.next_sweep {
            self.next_sweep = runtime::now() + SWEEP;
            self.sweep();
        }
    }
}

/// Names a metric that can count nothing.
fn without_flows(metrics: &[Metric]) -> Option<String> {
    let name = metrics.iter().map(Metric::name).find(|name| name.starts_with("http"))?;
    Some(format!("the metric {name} stays empty, because Causeway has no proxy for HTTP: remove it from the list"))
}

fn of_specs(specs: Vec<Spec>) -> Result<Vec<Metric>, String> {
    let mut metrics = Vec::<Metric>::new();
    for spec in specs {
        let metric = Metric::new(&spec).map_err(|why| format!("metric {:?}: {why}", spec.name))?;
        if metrics.iter().any(|earlier| earlier.name() == metric.name()) {
            return Err(format!("metric {:?} is given twice", spec.name));
        }
        metrics.push(metric);
    }
    Ok(metrics)
}
