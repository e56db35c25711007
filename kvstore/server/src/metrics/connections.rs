//! Metrics of client connections, TLS handshakes and certificates.

use prometheus::{IntCounter, IntCounterVec, IntGauge, Opts, Registry};
use runtime::metrics::register;

use crate::edge::HANDSHAKE_FAILURES;

/// Reasons for which we close a connection: values of the metric's label.
pub(crate) const CLOSE_REASONS: [&str; 9] = [
    "silent",
    "slow",
    "room-for-others",
    "full",
    "tls",
    "not-http",
    "too-many-resets",
    "too-many-pings",
    "too-large-head",
];

/// Clones share their counters.
#[derive(Clone)]
pub(crate) struct Connections {
    open: IntGauge,
    handshaking: IntGauge,
    ended: IntCounterVec,
    unfinished: IntGauge,
    unfinished_refused: IntCounter,
    handshakes: IntCounter,
    failed: IntCounterVec,
    reloads: IntCounterVec,
    refused_files: IntGauge,
    expires: IntGauge,
    received_bytes: IntCounter,
    sent_bytes: IntCounter,
}

fn counters(registry: &Registry, name: &str, help: &str, values: &[&str]) -> IntCounterVec {
    let counters = IntCounterVec::new(Opts::new(name, help), &["reason"]).expect("the names below are valid");
    for value in values {
        // Creates each series with 0, so that alerts see its first increment.
        counters.with_label_values(&[value]);
    }
    register(registry, counters)
}

// === impl Connections ===

impl Connections {
    pub(crate) fn new(registry: &Registry) -> Self {
        let gauge = |name, help| register(registry, IntGauge::new(name, help).expect("the names below are valid"));
        let counters = |name, help, values: &[&str]| counters(registry, name, help, values);
        let counter = |name, help| register(registry, IntCounter::new(name, help).expect("the names below are valid"));
        let done = IntCounter::new("causeway_store_tls_handshakes_total", "TLS handshakes that were completed.");
        Self {
            open: gauge("causeway_store_connections", "Connections of clients."),
            handshaking: gauge(
                "causeway_store_connections_greeting",
                "Open connections whose protocol is not known yet.",
            ),
            ended: counters(
                "causeway_store_connections_closed_total",
                "Connections closed by the server, by reason.",
                &CLOSE_REASONS,
            ),
            unfinished: gauge("causeway_store_unfinished_request_bytes", "Memory reserved for incomplete requests."),
            unfinished_refused: counter(
                "causeway_store_unfinished_requests_refused_total",
                "Incomplete requests that were refused because their memory was exhausted.",
            ),
            handshakes: register(registry, done.expect("the name is valid")),
            failed: counters(
                "causeway_store_tls_handshake_failures_total",
                "TLS handshakes that failed, by reason.",
                &HANDSHAKE_FAILURES,
            ),
            reloads: counters(
                "causeway_store_tls_reloads_total",
                "Changes of certificate files: used, or refused so that the old ones stay.",
                &["used", "refused"],
            ),
            refused_files: gauge(
                "causeway_store_tls_files_refused",
                "1 while the certificate files are invalid and the previous ones stay in use.",
            ),
            expires: gauge(
                "causeway_store_tls_certificate_expires_timestamp_seconds",
                "When the certificate in use expires; 0 without TLS.",
            ),
            received_bytes: counter(
                "etcd_network_client_grpc_received_bytes_total",
                "The total number of bytes received from clients.",
            ),
            sent_bytes: counter(
                "etcd_network_client_grpc_sent_bytes_total",
                "The total number of bytes sent to clients.",
            ),
        }
    }

    pub(crate) fn received(&self, bytes: usize) {
        self.received_bytes.inc_by(bytes as u64);
    }

    pub(crate) fn sent(&self, bytes: usize) {
        self.sent_bytes.inc_by(bytes as u64);
    }

    pub(crate) fn opened(&self) {
        self.open.inc();
        self.handshaking.inc();
    }

    pub(crate) fn handshake_done(&self) {
        self.handshaking.dec();
    }

    pub(crate) fn disconnected(&self, was_ready: bool) {
        self.open.dec();
        if !was_ready {
            self.handshaking.dec();
        }
    }

    /// Counts a connection that we closed. `reason` is one of [`CLOSE_REASONS`].
    pub(crate) fn closed(&self, reason: &'static str) {
        self.ended.with_label_values(&[reason]).inc();
    }

    /// How many connections we closed, by reason; `None` if none was.
    pub(crate) fn summary(&self) -> Option<String> {
        let counts = CLOSE_REASONS.iter().map(|reason| (self.ended.with_label_values(&[reason]).get(), reason));
        let closed: Vec<_> =
            counts.filter(|(count, _)| *count > 0).map(|(count, why)| format!("{count} {why}")).collect();
        (!closed.is_empty()).then(|| format!("connections were closed: {}", closed.join(", ")))
    }

    /// Sets the memory that is reserved for incomplete requests.
    pub(crate) fn request_memory(&self, bytes: usize) {
        self.unfinished.set(bytes as i64);
    }

    pub(crate) fn request_memory_refused(&self) {
        self.unfinished_refused.inc();
    }

    pub(crate) fn tls_handshake(&self) {
        self.handshakes.inc();
    }

    /// Counts a failed handshake. `reason` is one of [`HANDSHAKE_FAILURES`].
    pub(crate) fn handshake_failed(&self, reason: &'static str) {
        self.failed.with_label_values(&[reason]).inc();
    }

    pub(crate) fn reloaded(&self, used: bool) {
        self.reloads.with_label_values(&[if used { "used" } else { "refused" }]).inc();
        self.refused_files.set(i64::from(!used));
    }

    /// Counters for the members' port. Only the certificate's expiry is exported, so that those of clients stay theirs.
    pub(crate) fn of_peers(registry: &Registry) -> Self {
        let expires = IntGauge::new(
            "causeway_store_peer_certificate_expires_timestamp_seconds",
            "When the certificate for other members expires; 0 without TLS.",
        );
        Self { expires: register(registry, expires.expect("the name is valid")), ..Self::new(&Registry::new()) }
    }

    pub(crate) fn certificate_expires(&self, at_secs: i64) {
        self.expires.set(at_secs);
    }
}
