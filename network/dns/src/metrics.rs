//! The metrics of the proxy and of the cache. Those that Cilium has keep its names.

use std::collections::{BTreeMap, HashSet};

use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{Histogram, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, Opts, Registry};
use runtime::metrics::{gauge, register};

use crate::{Names, State};

const CONSTANT: &str = "names and labels are constants that parse";

pub(crate) struct ProxyMetrics {
    pub(crate) received: IntCounter,
    pub(crate) forwarded: IntCounter,
    pub(crate) denied: IntCounter,
    pub(crate) parse_errors: IntCounter,
    pub(crate) upstream_time: Histogram,
    pub(crate) hold_time: Histogram,
    pub(crate) hold_timeouts: IntCounter,
    lost: IntCounterVec,
}

/// Why a query got no answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Loss {
    /// The sender is no pod, or its policy does not allow the server.
    Policy,
    /// It is shorter than a header, or is an answer.
    Malformed,
    /// Too many are open.
    Limit,
    /// A socket failed, or the server's host refused it.
    Unreachable,
    Timeout,
}

#[derive(Clone)]
struct CacheMetrics {
    names: Names,
    selectors: IntGauge,
}

// === impl ProxyMetrics ===

impl ProxyMetrics {
    pub(crate) fn new(registry: &Registry) -> Self {
        let counters =
            |name, help, labels| register(registry, IntCounterVec::new(Opts::new(name, help), labels).expect(CONSTANT));
        let queries = counters("cilium_policy_l7_total", "Queries at the DNS proxy.", &["rule", "proxy_type"]);
        let lost = counters("causeway_dns_lost_queries_total", "Queries that got no answer.", &["reason"]);
        let times = HistogramOpts::new("cilium_proxy_upstream_reply_seconds", "How long the DNS proxy waited.")
            .buckets(vec![0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0]);
        let times = register(registry, HistogramVec::new(times, &["error", "protocol_l7", "scope"]).expect(CONSTANT));
        let help = "Answers that were released before the kernel had their addresses.";
        let hold_timeouts = IntCounter::new("cilium_proxy_datapath_update_timeout_total", help).expect(CONSTANT);
        let metrics = Self {
            received: queries.with_label_values(&["received", "fqdn"]),
            forwarded: queries.with_label_values(&["forwarded", "fqdn"]),
            denied: queries.with_label_values(&["denied", "fqdn"]),
            parse_errors: queries.with_label_values(&["parse_errors", "fqdn"]),
            upstream_time: times.with_label_values(&["allow", "dns", "upstreamTime"]),
            hold_time: times.with_label_values(&["allow", "dns", "dataplaneTime"]),
            hold_timeouts: register(registry, hold_timeouts),
            lost,
        };
        for loss in [Loss::Policy, Loss::Malformed, Loss::Limit, Loss::Unreachable, Loss::Timeout] {
            metrics.lose(loss, 0);
        }
        metrics
    }

    pub(crate) fn lose(&self, loss: Loss, queries: usize) {
        let reason = match loss {
            Loss::Policy => "policy",
            Loss::Malformed => "malformed",
            Loss::Limit => "limit",
            Loss::Unreachable => "unreachable",
            Loss::Timeout => "timeout",
        };
        self.lost.with_label_values(&[reason]).inc_by(queries as u64);
    }
}

/// Registers the metrics of the cache. Returns the counter of expired lookups.
pub(crate) fn of_cache(registry: &Registry, names: Names) -> IntCounter {
    let selectors = IntGauge::new("cilium_fqdn_selectors", "Patterns in toFQDNs.").expect(CONSTANT);
    register(registry, CacheMetrics { names, selectors });
    let deletions = IntCounter::new("cilium_fqdn_gc_deletions_total", "Expired lookups that left the DNS cache.");
    register(registry, deletions.expect(CONSTANT))
}

// === impl CacheMetrics ===

impl Collector for CacheMetrics {
    fn desc(&self) -> Vec<&Desc> {
        self.selectors.desc()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let (lookups, now) = (self.names.lookups(), self.names.now());
        self.selectors.set(self.names.patterns() as i64);
        let mut endpoints: BTreeMap<_, (HashSet<_>, HashSet<_>, HashSet<_>)> = BTreeMap::new();
        for lookup in &lookups {
            let (names, addresses, in_use) = endpoints.entry(lookup.endpoint).or_default();
            if lookup.state == State::InUse {
                in_use.insert(lookup.address);
            } else if lookup.state == State::Answered && now < lookup.at_secs + u64::from(lookup.ttl_secs) {
                names.insert(&lookup.name);
                addresses.insert(lookup.address);
            }
        }
        let counts = endpoints.iter().map(|(id, (names, ips, in_use))| (id, [names.len(), ips.len(), in_use.len()]));
        let by_endpoint = |name, help, at: usize| {
            let samples = counts.clone().map(|(id, counts)| (vec![id.to_string()], counts[at] as f64));
            gauge(name, help, &["endpoint"], samples.collect())
        };
        let mut families = vec![
            by_endpoint("cilium_fqdn_active_names", "Cached names that have not expired.", 0),
            by_endpoint("cilium_fqdn_active_ips", "Cached addresses that have not expired.", 1),
            by_endpoint("cilium_fqdn_alive_zombie_connections", "Expired addresses that flows still use.", 2),
        ];
        families.extend(self.selectors.collect());
        families
    }
}
