//! The values of the metrics. Unlike Prometheus' own vectors they have a limit, and know the pods that they are about.

use std::net::IpAddr;
use std::sync::Arc;

use hashbrown::HashMap;
use hubble_flows::pb::Flow;
use parking_lot::{Mutex, MutexGuard};
use prometheus::core::{Collector, Desc};
use prometheus::proto::{MetricFamily, MetricType};
use prometheus::{Histogram, HistogramOpts};

use super::metric::{DURATION, Family, Metric};

/// Sweeps that must find a pod gone before its series are removed.
const GONE: u32 = 3;
/// A metric at its limit loses the series that have not changed for this many sweeps: an hour.
const IDLE: u32 = 120;

#[derive(Clone)]
pub(super) struct AllSeries(Arc<Mutex<Families>>);

pub(super) struct Families {
    by_name: HashMap<&'static str, OfFamily>,
    max_series: usize,
    /// The values of the flow at hand, each followed by [`END`].
    key: String,
    /// Where they end.
    ends: Vec<usize>,
}

/// Keeps keys with different values apart. No name that we have checked has it.
const END: char = '\0';

struct OfFamily {
    metric: &'static str,
    help: &'static str,
    labels: Vec<&'static str>,
    series: HashMap<Box<str>, Series>,
}

struct Series {
    values: Vec<String>,
    count: u64,
    latency: Option<Histogram>,
    pods: Vec<(IpAddr, String)>,
    /// Sweeps since it was last counted, and sweeps in a row that found a pod gone.
    idle: u32,
    gone: u32,
}

// === impl AllSeries ===

impl AllSeries {
    pub(super) fn new(max_series: usize) -> Self {
        Self(Arc::new(Mutex::new(Families {
            by_name: HashMap::new(),
            max_series,
            key: String::new(),
            ends: Vec::new(),
        })))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Families> {
        self.0.lock()
    }

    pub(super) fn keep_only(&self, metrics: &[&str]) {
        self.lock().by_name.retain(|_, family| metrics.contains(&family.metric));
    }

    /// Removes old series. Returns the families that are still at their limit.
    pub(super) fn sweep(&self, exists: impl Fn(IpAddr, &str) -> bool) -> Vec<&'static str> {
        let Families { by_name, max_series, .. } = &mut *self.lock();
        for family in by_name.values_mut() {
            let is_full = family.series.len() >= *max_series;
            family.series.retain(|_, series| {
                let is_there = series.pods.iter().all(|(address, name)| exists(*address, name));
                (series.idle, series.gone) =
                    (series.idle.saturating_add(1), if is_there { 0 } else { series.gone + 1 });
                series.gone < GONE && !(is_full && series.idle > IDLE)
            });
        }
        let mut full: Vec<_> =
            by_name.iter().filter(|(_, it)| it.series.len() >= *max_series).map(|(name, _)| *name).collect();
        full.sort_unstable();
        full
    }
}

impl Collector for AllSeries {
    fn desc(&self) -> Vec<&Desc> {
        Vec::new()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let family = |(name, family): (&&str, &OfFamily)| {
            let samples = family.series.values().map(|series| (series.values.clone(), series.count as f64)).collect();
            let mut collected = runtime::metrics::counter(name, family.help, &family.labels, samples);
            if *name == DURATION.0 {
                collected.set_field_type(MetricType::HISTOGRAM);
                for (sample, latency) in
                    collected.mut_metric().iter_mut().zip(family.series.values().flat_map(|it| &it.latency))
                {
                    sample.set_histogram(prometheus::core::Metric::metric(latency).get_histogram().clone());
                }
            }
            collected
        };
        self.lock().by_name.iter().map(family).collect()
    }
}

// === impl Families ===

impl Families {
    /// Returns false if the flow would need a series beyond the limit.
    pub(super) fn add(
        &mut self,
        metric: &Metric,
        (name, help): Family,
        own: &[(&'static str, &str)],
        flow: &Flow,
    ) -> bool {
        let Self { by_name, max_series, key, ends } = self;
        key.clear();
        ends.clear();
        let mut ended = |key: &mut String| {
            ends.push(key.len());
            key.push(END);
        };
        for (_, value) in own {
            key.push_str(value);
            ended(key);
        }
        metric.context.write(flow, key, ended);
        let family = by_name.entry(name).or_insert_with(|| {
            let labels = own.iter().map(|(name, _)| *name).chain(metric.context.names()).collect();
            OfFamily { metric: metric.name(), help, labels, series: HashMap::new() }
        });
        if let Some(series) = family.series.get_mut(key.as_str()) {
            (series.count, series.idle) = (series.count + 1, 0);
            series.observe(flow);
            // A pod of a StatefulSet comes back under its name, with another address.
            if series.gone > 0 {
                series.pods = pods(metric, flow);
            }
            return true;
        }
        if family.series.len() >= *max_series {
            return false;
        }
        let starts = [0].into_iter().chain(ends.iter().map(|end| end + 1));
        let values = starts.zip(ends.iter()).map(|(start, end)| key[start..*end].to_owned()).collect();
        let latency = (name == DURATION.0).then(|| Histogram::with_opts(HistogramOpts::new(name, help)).ok()).flatten();
        let series = Series { values, count: 1, latency, pods: pods(metric, flow), idle: 0, gone: 0 };
        series.observe(flow);
        family.series.insert(key.as_str().into(), series);
        true
    }
}

// === impl Series ===

impl Series {
    fn observe(&self, flow: &Flow) {
        if let Some((latency, l7)) = self.latency.as_ref().zip(flow.l7.as_ref()) {
            latency.observe(l7.latency_ns as f64 / 1e9);
        }
    }
}

fn pods(metric: &Metric, flow: &Flow) -> Vec<(IpAddr, String)> {
    metric.context.pods(flow).into_iter().filter_map(|(ip, name)| Some((ip.parse().ok()?, name.to_owned()))).collect()
}
