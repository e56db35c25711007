//! The store's metrics, with etcd's names where they mean the same.

mod calls;
mod connections;

use std::time::{Duration, Instant};

use prometheus::{Gauge, Histogram, HistogramOpts, IntCounter, IntGauge, IntGaugeVec, Opts, Registry};
use runtime::metrics::{register, text};

use crate::core::Core;

pub(crate) use calls::{Call, Calls};
pub(crate) use connections::Connections;

pub(crate) struct Metrics {
    registry: Registry,
    pub(crate) connections: Connections,
    pub(crate) peer_connections: Connections,
    pub(crate) calls: Calls,
    pub(crate) backup_failed: IntGauge,
    leader_changes: IntCounter,
    failed: IntCounter,
    snapshots_sent: IntCounter,
    snapshots_taken: IntCounter,
    is_learner: IntGauge,
    members: IntGaugeVec,
    peer_active: IntGaugeVec,
    peer_lag: IntGaugeVec,
    resident: IntGauge,
    commits: Histogram,
    has_leader: IntGauge,
    is_leader: IntGauge,
    applied: IntGauge,
    committed: IntGauge,
    pending: IntGauge,
    db_bytes: IntGauge,
    db_in_use: IntGauge,
    quota: IntGauge,
    keys: IntGauge,
    revision: IntGauge,
    compact_revision: IntGauge,
    streams: IntGauge,
    watches: IntGauge,
    slow_watches: IntGauge,
    leases: IntGauge,
    auth_revision: IntGauge,
    refused: IntCounter,
    events: IntCounter,
    syncs: Histogram,
    segments: IntGauge,
    start: Gauge,
}

fn gauge(registry: &Registry, name: &str, help: &str) -> IntGauge {
    register(registry, IntGauge::new(name, help).expect("the names below are valid"))
}

// === impl Metrics ===

impl Metrics {
    pub(crate) fn new() -> Self {
        let registry = Registry::new();
        let gauge = |name, help| gauge(&registry, name, help);
        let syncs = HistogramOpts::new("etcd_disk_wal_fsync_duration_seconds", "Time of a sync of the log.")
            .buckets(prometheus::exponential_buckets(0.000_05, 2.0, 18).expect("the start and factor are valid"));
        // etcd measures commits of its database. Ours is the WAL, so this is the duration of its syncs.
        let commits = HistogramOpts::new(
            "etcd_disk_backend_commit_duration_seconds",
            "Time until what was written is kept: a sync of the log.",
        )
        .buckets(prometheus::exponential_buckets(0.001, 2.0, 14).expect("the start and factor are valid"));
        let counter = |name, help| register(&registry, IntCounter::new(name, help).expect("the names below are valid"));
        let gauges = |name, help, label| {
            register(&registry, IntGaugeVec::new(Opts::new(name, help), &[label]).expect("the names below are valid"))
        };
        let version = IntGauge::with_opts(
            Opts::new(
                "etcd_server_version",
                "Which version is running. 1 for 'server_version' label with current version.",
            )
            .const_label("server_version", crate::version::ETCD_VERSION),
        );
        register(&registry, version.expect("the name is valid")).set(1);
        Self {
            connections: Connections::new(&registry),
            peer_connections: Connections::of_peers(&registry),
            calls: Calls::new(&registry),
            backup_failed: gauge("causeway_store_backup_failed", "1 if the last scheduled snapshot was not saved."),
            leader_changes: counter("etcd_server_leader_changes_seen_total", "The number of leader changes seen."),
            failed: counter("etcd_server_proposals_failed_total", "The total number of failed proposals seen."),
            snapshots_sent: counter("causeway_store_snapshots_sent_total", "Snapshots sent to members that lagged."),
            snapshots_taken: counter("causeway_store_snapshots_installed_total", "Snapshots taken over from a leader."),
            is_learner: gauge(
                "etcd_server_is_learner",
                "Whether or not this member is a learner. 1 if is, 0 otherwise.",
            ),
            members: gauges("causeway_store_members", "Members of the cluster.", "role"),
            peer_active: gauges(
                "causeway_store_peer_active",
                "1 if the member was heard within an election timeout.",
                "peer",
            ),
            peer_lag: gauges(
                "causeway_store_peer_lag_entries",
                "Committed entries that the member has not reported.",
                "peer",
            ),
            resident: gauge("process_resident_memory_bytes", "Resident memory size in bytes."),
            commits: register(&registry, Histogram::with_opts(commits).expect("the name is valid")),
            has_leader: gauge("etcd_server_has_leader", "Whether or not a leader exists. 1 is existence, 0 is not."),
            is_leader: gauge("etcd_server_is_leader", "Whether or not this member is a leader. 1 if is, 0 otherwise."),
            applied: gauge("etcd_server_proposals_applied_total", "Index of the last applied entry."),
            committed: gauge("etcd_server_proposals_committed_total", "Index of the last committed entry."),
            pending: gauge("etcd_server_proposals_pending", "Writes that wait to be committed."),
            db_bytes: gauge("etcd_mvcc_db_total_size_in_bytes", "Accounted bytes of keys, values, history and index."),
            db_in_use: gauge(
                "etcd_mvcc_db_total_size_in_use_in_bytes",
                "The part of these bytes that compaction has not freed.",
            ),
            quota: gauge("etcd_server_quota_backend_bytes", "Size in bytes from which on writes are refused."),
            keys: gauge("etcd_debugging_mvcc_keys_total", "Live keys."),
            revision: gauge("etcd_debugging_mvcc_current_revision", "The current revision."),
            compact_revision: gauge("etcd_debugging_mvcc_compact_revision", "The last compact revision."),
            streams: gauge("etcd_debugging_mvcc_watch_stream_total", "Open watch streams."),
            watches: gauge("etcd_debugging_mvcc_watcher_total", "Watches."),
            slow_watches: gauge(
                "etcd_debugging_mvcc_slow_watcher_total",
                "Watches that are behind the current revision.",
            ),
            leases: gauge("causeway_store_leases", "Leases that live."),
            auth_revision: gauge("etcd_debugging_auth_revision", "The current revision of auth store."),
            refused: register(
                &registry,
                IntCounter::new(
                    "causeway_store_refused_total",
                    "Requests refused for wrong credentials or missing permissions.",
                )
                .expect("the name is valid"),
            ),
            segments: gauge("causeway_store_wal_segments", "Segments of the log since the last checkpoint."),
            events: register(
                &registry,
                IntCounter::new("causeway_store_watch_messages_total", "Messages sent to watches.")
                    .expect("the name is valid"),
            ),
            syncs: register(&registry, Histogram::with_opts(syncs).expect("the name is valid")),
            start: {
                let start = Gauge::new("process_start_time_seconds", "Start of the process since the epoch.");
                register(&registry, start.expect("the name is valid"))
            },
            registry,
        }
        .started()
    }

    pub(crate) fn text(&self) -> String {
        self.resident.set(resident_bytes().unwrap_or(0));
        text(&self.registry).unwrap_or_else(|error| format!("# {error}\n"))
    }

    pub(crate) fn synced(&self, took: Duration, segments: usize) {
        self.segments.set(segments as i64);
        self.syncs.observe(took.as_secs_f64());
        self.commits.observe(took.as_secs_f64());
    }

    pub(crate) fn sent(&self, messages: usize) {
        self.events.inc_by(messages as u64);
    }

    pub(crate) fn refused(&self) {
        self.refused.inc();
    }

    pub(crate) fn observe(&self, core: &Core, now: Instant) {
        let (state, consensus, hub) = (core.state(), core.consensus(), core.hub());
        let counts = core.counts();
        let counters = [
            (&self.leader_changes, counts.leader_changes),
            (&self.failed, counts.failed_proposals),
            (&self.snapshots_sent, counts.snapshots_sent),
            (&self.snapshots_taken, counts.installs),
        ];
        counters.into_iter().for_each(|(counter, count)| counter.inc_by(count - counter.get()));
        self.observe_members(core, now);
        self.has_leader.set(i64::from(core.leader() != 0));
        self.is_leader.set(i64::from(consensus.is_leader()));
        self.applied.set(state.applied as i64);
        self.committed.set(consensus.committed() as i64);
        self.pending.set(core.pending_count() as i64);
        self.db_bytes.set(state.size() as i64);
        self.db_in_use.set(state.size_in_use() as i64);
        self.quota.set(core.quota_bytes() as i64);
        self.keys.set(state.store.key_count() as i64);
        self.revision.set(state.store.revision());
        self.compact_revision.set(state.store.compacted().max(0));
        self.streams.set(hub.stream_count() as i64);
        self.watches.set(hub.watch_count() as i64);
        self.slow_watches.set(hub.slow_count() as i64);
        self.leases.set(state.leases.count() as i64);
        self.auth_revision.set(state.auth.revision() as i64);
    }

    fn observe_members(&self, core: &Core, now: Instant) {
        let members = core.members();
        let learners = || members.iter().filter(|member| member.is_learner);
        self.is_learner.set(learners().filter(|member| member.id == core.state().member).count() as i64);
        self.members.with_label_values(&["learner"]).set(learners().count() as i64);
        self.members.with_label_values(&["voter"]).set((members.len() - learners().count()) as i64);
        for removed in &core.state().members.removed {
            for series in [&self.peer_active, &self.peer_lag] {
                // It is gone after the first time.
                drop(series.remove_label_values(&[format!("{removed:x}")]));
            }
        }
        for peer in core.peer_status(now) {
            let label = [format!("{:x}", peer.id)];
            self.peer_active.with_label_values(&label).set(i64::from(peer.is_active));
            self.peer_lag.with_label_values(&label).set(peer.lag as i64);
        }
    }

    fn started(self) -> Self {
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
        self.start.set(now.as_secs_f64());
        self
    }
}

/// Resident memory, from `/proc/self/statm`.
fn resident_bytes() -> Option<i64> {
    let statm = std::fs::read_to_string("/proc/self/statm").ok()?;
    let pages: i64 = statm.split(' ').nth(1)?.parse().ok()?;
    let page = nix::unistd::sysconf(nix::unistd::SysconfVar::PAGE_SIZE).ok()??;
    Some(pages * page)
}
