//! The process's metrics in the Prometheus text format.

use prometheus::core::Collector;
use prometheus::proto::MetricFamily;
use prometheus::{CounterVec, Encoder, GaugeVec, Opts, Registry, TextEncoder};

/// One sample of a metric family that is computed on request: label values, and the value.
pub type Sample = (Vec<String>, f64);

/// Returns all metrics in the registry as text, as `/metrics` serves them.
///
/// # Errors
///
/// When a metric breaks the format's rules, which is a bug in our code.
pub fn text(registry: &Registry) -> Result<String, prometheus::Error> {
    let mut buffer = Vec::new();
    TextEncoder::new().encode(&gather(registry), &mut buffer)?;
    String::from_utf8(buffer).map_err(|error| prometheus::Error::Msg(error.to_string()))
}

/// Returns the metrics of the registry, and the file descriptor counts that every process has.
pub fn gather(registry: &Registry) -> Vec<MetricFamily> {
    let mut families = registry.gather();
    // Subtract one: reading the directory opens it.
    if let Ok(open) = std::fs::read_dir("/proc/self/fd") {
        let open = open.count().saturating_sub(1) as f64;
        families.push(gauge("process_open_fds", "Number of open file descriptors.", &[], vec![(Vec::new(), open)]));
    }
    let max = crate::max_open_files() as f64;
    families.push(gauge("process_max_fds", "Maximum number of open file descriptors.", &[], vec![(Vec::new(), max)]));
    families
}

/// Registers a metric and returns it.
///
/// # Panics
///
/// When a metric of that name is already registered, which is a bug in our code.
pub fn register<M: Collector + Clone + 'static>(registry: &Registry, metric: M) -> M {
    registry.register(Box::new(metric.clone())).expect("each metric is registered once per process");
    metric
}

/// Creates a family of gauges with these samples.
///
/// # Panics
///
/// When a name or label is invalid, or a sample has a different number of labels: bugs in our code.
pub fn gauge(name: &str, help: &str, labels: &[&str], samples: Vec<Sample>) -> MetricFamily {
    let vec = GaugeVec::new(Opts::new(name, help), labels).expect("names and labels are constants that parse");
    for (values, value) in samples {
        let values: Vec<&str> = values.iter().map(String::as_str).collect();
        vec.with_label_values(&values).set(value);
    }
    family(&vec)
}

/// Creates a family of counters with these samples.
///
/// # Panics
///
/// See [`gauge`].
pub fn counter(name: &str, help: &str, labels: &[&str], samples: Vec<Sample>) -> MetricFamily {
    let vec = CounterVec::new(Opts::new(name, help), labels).expect("names and labels are constants that parse");
    for (values, value) in samples {
        let values: Vec<&str> = values.iter().map(String::as_str).collect();
        vec.with_label_values(&values).inc_by(value);
    }
    family(&vec)
}

/// Returns the one family that a metric vector collects.
fn family(vec: &impl Collector) -> MetricFamily {
    vec.collect().pop().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_process_counts_its_open_files() {
        let value = |name: &str| {
            let page = text(&Registry::new()).unwrap();
            let line = page.lines().find_map(|line| line.strip_prefix(name)).unwrap();
            line.trim().parse::<f64>().unwrap()
        };
        let counts_new_files = |_| {
            let before = value("process_open_fds ");
            let _files: Vec<_> = (0..50).map(|_| std::fs::File::open("/dev/null").unwrap()).collect();
            assert!(value("process_max_fds ") >= before + 50.0);
            value("process_open_fds ") == before + 50.0
        };
        // Other tests open and close files, too, so it takes a moment in which they do not.
        assert!((0..1000).any(counts_new_files));
    }
}
