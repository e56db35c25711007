//! How long a change takes from the store's event to the kernel's map.
//!
//! Before an import writes a row, it notes the map entry that will result, as a mark. The measurement ends when that entry
//! is in the kernel. Marks that never get there expire: a claim that another one outranks, or a backend of a service
//! that we do not have. Not measured: first lists, and rows that did not change.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use model::{ClusterName, L3n4Addr, Prefix};
use parking_lot::Mutex;
use prometheus::{HistogramOpts, HistogramVec, Registry};

/// A change that takes longer than this will not arrive any more.
const FORGET: Duration = Duration::from_secs(30);

/// How many changes are measured at one time; of a larger burst only a part is.
const MARKS: usize = 65_536;

/// While that many are open, expired ones are looked for this often: a pass for each change would take all of a core.
const SWEEP: Duration = Duration::from_secs(1);

/// The entry of an eBPF map that results from a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Mark {
    /// An ipcache row.
    Prefix(Prefix),
    /// A backend.
    Backend(L3n4Addr),
}

/// Measures the time of changes. Clones share their data.
#[derive(Clone)]
pub struct Propagation(Arc<Inner>);

struct Inner {
    open: Mutex<HashMap<Mark, Open>>,
    /// The number of open measurements. While it is 0, the datapath need not take the lock.
    count: AtomicUsize,
    /// When expired marks were last looked for.
    swept: Mutex<Option<Instant>>,
    seconds: HistogramVec,
}

struct Open {
    since: Instant,
    resource: &'static str,
    cluster: ClusterName,
}

// === impl Propagation ===

impl Propagation {
    /// Registers `causeway_propagation_seconds{resource,source_cluster}`.
    pub fn new(registry: &Registry) -> Self {
        let propagation = Self::unregistered();
        runtime::metrics::register(registry, propagation.0.seconds.clone());
        propagation
    }

    /// An instance that no registry exports, for tests.
    pub fn unregistered() -> Self {
        let help = "Seconds from a store's event until the kernel's map holds it";
        let buckets = vec![0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0];
        let options = HistogramOpts::new("causeway_propagation_seconds", help).buckets(buckets);
        let seconds = HistogramVec::new(options, &["resource", "source_cluster"])
            .expect("the name and the labels are constants that parse");
        Self(Arc::new(Inner { open: Mutex::default(), count: AtomicUsize::new(0), swept: Mutex::default(), seconds }))
    }

    /// A change with this mark was received.
    pub fn received(&self, now: Instant, resource: &'static str, cluster: &ClusterName, mark: Mark) {
        let mut open = self.0.open.lock();
        if open.len() >= MARKS && self.0.swept.lock().is_none_or(|at| at + SWEEP <= now) {
            *self.0.swept.lock() = Some(now);
            open.retain(|_, open| now.saturating_duration_since(open.since) < FORGET);
        }
        if open.len() < MARKS {
            // A second change of the same thing: the first has not reached the kernel, so the measurement continues.
            open.entry(mark).or_insert_with(|| Open { since: now, resource, cluster: cluster.clone() });
        }
        self.0.count.store(open.len(), Ordering::Relaxed);
    }

    /// Whether a measurement is open.
    pub fn is_idle(&self) -> bool {
        self.0.count.load(Ordering::Relaxed) == 0
    }

    /// Ends a measurement: the entry is in the kernel.
    pub fn realized(&self, now: Instant, mark: Mark) {
        let mut all = self.0.open.lock();
        let Some(open) = all.remove(&mark) else { return };
        self.0.count.store(all.len(), Ordering::Relaxed);
        drop(all);
        self.observe(open.resource, &open.cluster, now.saturating_duration_since(open.since));
    }

    /// Records a time that the caller has measured.
    pub fn observe(&self, resource: &str, cluster: &ClusterName, took: Duration) {
        if took < FORGET {
            self.0.seconds.with_label_values(&[resource, cluster.as_str()]).observe(took.as_secs_f64());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_measured_once_and_what_never_arrives_is_forgotten() {
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        let propagation = Propagation::unregistered();
        let cluster: ClusterName = "west".parse().unwrap();
        let mark = Mark::Prefix("10.1.0.1/32".parse().unwrap());
        let seen = || propagation.0.seconds.with_label_values(&["ip", "west"]).get_sample_count();
        propagation.realized(at(0), mark);
        assert!(propagation.is_idle() && seen() == 0);
        propagation.received(at(0), "ip", &cluster, mark);
        propagation.received(at(5), "ip", &cluster, mark);
        assert!(!propagation.is_idle());
        propagation.realized(at(20), mark);
        propagation.realized(at(30), mark);
        assert!(propagation.is_idle());
        assert_eq!(seen(), 1);
        let sum = propagation.0.seconds.with_label_values(&["ip", "west"]).get_sample_sum();
        assert!((sum - 0.02).abs() < 1e-9, "{sum}");
        propagation.received(at(0), "ip", &cluster, mark);
        propagation.realized(at(31_000), mark);
        assert_eq!(seen(), 1);
    }

    /// The operator has no kernel, so none of its marks ever arrives.
    #[test]
    fn a_burst_beyond_the_limit_costs_one_pass_a_second() {
        let (start, propagation) = (Instant::now(), Propagation::unregistered());
        let cluster: ClusterName = "west".parse().unwrap();
        let receive = |millis: u64, number: usize| {
            let mark = Mark::Prefix(Prefix::host(std::net::Ipv4Addr::from(number as u32).into()));
            propagation.received(start + Duration::from_millis(millis), "ip", &cluster, mark);
            propagation.0.count.load(Ordering::Relaxed)
        };
        assert_eq!((0..MARKS).map(|number| receive(0, number)).max(), Some(MARKS));
        assert_eq!([29_900, 30_100, 30_900].map(|millis| receive(millis, MARKS)), [MARKS, MARKS, 1]);
    }
}
