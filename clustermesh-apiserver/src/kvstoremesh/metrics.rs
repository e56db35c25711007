//! The metrics of kvstoremesh, under Cilium's names.

use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use prometheus::{Gauge, IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry};

use super::status::Status;

#[derive(Clone)]
pub(super) struct Metrics {
    /// Keys that are not mirrored, by cluster, resource and rule.
    pub(super) rejected: IntCounterVec,
    /// Transactions that our store refused.
    pub(super) sync_errors: IntCounterVec,
    /// How often a cluster's services were deleted because the cluster was lost for too long.
    pub(super) revocations: IntGaugeVec,
    /// 1 while this process holds the lock.
    pub(super) leader: IntGauge,
    /// Seconds from the start until the remote clusters were mirrored.
    pub(super) bootstrap: Gauge,
}

/// Metrics of each remote cluster. They are computed from the tables at each request.
struct Clusters {
    status: Status,
    total: IntGauge,
    failures: IntGaugeVec,
    last_failure: IntGaugeVec,
    ready: IntGaugeVec,
    queue: IntGaugeVec,
}

// === impl Metrics ===

impl Metrics {
    pub(super) fn new(registry: &Registry, status: Status) -> Self {
        let clusters = Clusters {
            status,
            total: gauge("remote_clusters", "Remote clusters that are mirrored"),
            failures: of_cluster("remote_cluster_failures", "Failed or lost connections to a remote cluster"),
            last_failure: of_cluster("remote_cluster_last_failure_ts", "When the last one was"),
            ready: of_cluster("remote_cluster_readiness_status", "Whether a remote cluster is connected and mirrored"),
            queue: vec("kvstore_sync_queue_size", "Keys that wait to be written", &["scope", "source_cluster"]),
        };
        registry.register(Box::new(clusters)).expect("each metric is registered once per process");
        let metrics = Self::unregistered();
        runtime::metrics::register(registry, metrics.rejected.clone());
        runtime::metrics::register(registry, metrics.sync_errors.clone());
        runtime::metrics::register(registry, metrics.revocations.clone());
        runtime::metrics::register(registry, metrics.leader.clone());
        runtime::metrics::register(registry, metrics.bootstrap.clone());
        metrics
    }

    /// Metrics without a registry, for tests.
    pub(super) fn unregistered() -> Self {
        let counter = |what: &str, help: &str, labels: &[&str]| {
            IntCounterVec::new(Opts::new(name(what), help), labels)
                .expect("the name and the labels are constants that parse")
        };
        let leader = Opts::new(name("leader_election_master_status"), "Whether this process holds the lock");
        Self {
            rejected: counter(
                "rejected_updates_total",
                "Keys of remote clusters that broke a rule and are not mirrored",
                &["target_cluster", "resource", "rule"],
            ),
            sync_errors: counter(
                "kvstore_sync_errors_total",
                "Transactions that our store did not take",
                &["scope", "source_cluster"],
            ),
            revocations: of_cluster("remote_cluster_cache_revocations", "How often a cluster's services were revoked"),
            leader: IntGauge::with_opts(leader.const_label("name", "kvstoremesh"))
                .expect("the name is a constant that parses"),
            bootstrap: Gauge::new(name("bootstrap_seconds"), "Seconds until it was ready")
                .expect("the name is a constant that parses"),
        }
    }
}

// === impl Clusters ===

impl Collector for Clusters {
    fn desc(&self) -> Vec<&Desc> {
        let vecs = [&self.failures, &self.last_failure, &self.ready, &self.queue];
        self.total.desc().into_iter().chain(vecs.into_iter().flat_map(Collector::desc)).collect()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        // Clusters that were removed since the last request must not stay.
        let vecs = [&self.failures, &self.last_failure, &self.ready, &self.queue];
        vecs.into_iter().for_each(IntGaugeVec::reset);
        let clusters = self.status.clusters();
        self.total.set(clusters.len() as i64);
        for cluster in &clusters {
            let labels = [cluster.name.as_str()];
            self.failures.with_label_values(&labels).set(cluster.num_failures as i64);
            self.last_failure.with_label_values(&labels).set(cluster.last_failure.unwrap_or_default() as i64);
            self.ready.with_label_values(&labels).set(i64::from(cluster.ready));
        }
        for mirrored in self.status.mirrors.snapshot().iter() {
            self.queue.with_label_values(&["cache", mirrored.cluster.as_str()]).set(mirrored.waiting as i64);
        }
        self.total.collect().into_iter().chain(vecs.into_iter().flat_map(Collector::collect)).collect()
    }
}

fn name(what: &str) -> String {
    format!("cilium_kvstoremesh_{what}")
}

fn gauge(what: &str, help: &str) -> IntGauge {
    IntGauge::new(name(what), help).expect("the name is a constant that parses")
}

fn of_cluster(what: &str, help: &str) -> IntGaugeVec {
    vec(what, help, &["target_cluster"])
}

fn vec(what: &str, help: &str, labels: &[&str]) -> IntGaugeVec {
    IntGaugeVec::new(Opts::new(name(what), help), labels).expect("the name and the labels are constants that parse")
}
