//! The task that runs the [`Core`]: it owns the clock, the probes and the tables.

use std::time::Duration;

use prometheus::{HistogramOpts, HistogramVec, Registry};
use statedb::{Change, Reader, Row, Writer};
use tables::{Alarm, Answer, NodeHealth, NodeRow};
use tokio::task::JoinSet;

use crate::probe::probe;
use crate::{Core, Effect, Exchange, Frequency, NodeKey, ProbeResult, Target};

/// Latency recorded for a failed request, as in Cilium (pkg/health/probe).
const LOST: Duration = Duration::from_secs(10);

/// Histogram buckets in seconds: from 0.1 ms, for a node on the same switch, to 10 s, for a failed request.
const BUCKETS: [f64; 10] = [0.0001, 0.0005, 0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1.0, 10.0];

/// The user's settings.
#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// Port on which agents answer `GET /hello` (`--cluster-health-port`).
    pub port: u16,
    /// Pings in one probe, of which one must be answered (`--health-check-icmp-failure-threshold`).
    pub pings: u16,
    /// How often nodes are probed.
    pub frequency: Frequency,
    /// UDP port of the tunnel (`--tunnel-port`), which alarms name.
    pub tunnel_port: u16,
}

/// Our own node's name, and the tables.
pub struct Inputs {
    /// Our own node. It is probed too, but raises no alarm.
    pub own: NodeKey,
    /// All nodes, in all clusters.
    pub nodes: Reader<NodeRow>,
    /// Results of the probes.
    pub health: Writer<NodeHealth>,
    /// Alarms about nodes that are down.
    pub alarms: Writer<Alarm>,
}

/// Probes every node until the future is dropped.
pub async fn run(inputs: Inputs, options: Options, registry: Registry) {
    let latency = Latency::new(&inputs.own, &registry);
    let mut core = Core::new(inputs.own, options.frequency, options.tunnel_port);
    let mut nodes = inputs.nodes.changes();
    let mut probes = JoinSet::new();
    loop {
        core.handle_nodes(runtime::now(), nodes.drain().iter().map(target));
        while let Some(effect) = core.poll_effect(runtime::now()) {
            match effect {
                Effect::Probe(due) => drop(probes.spawn(async move {
                    let result = probe(due.target, options.port, options.pings).await;
                    (due, result)
                })),
                Effect::Upsert(row) => drop(inputs.health.upsert(*row)),
                Effect::Remove(node) => drop(inputs.health.delete(&node)),
                Effect::Alarm(name, Some(message)) => {
                    inputs.alarms.upsert(Alarm::notice(name, message));
                }
                Effect::Alarm(name, None) => drop(inputs.alarms.delete(&name.into())),
            }
        }
        tokio::select! {
            () = nodes.wait() => {}
            Some(ended) = probes.join_next() => {
                let (probe, result) = ended.expect("a probe neither panics nor is aborted");
                latency.observe(&result);
                core.handle_result(runtime::now(), runtime::wall(), &probe, result);
            }
            () = runtime::sleep_until(core.poll_timeout()) => {}
        }
    }
}

/// Returns the addresses to probe: the node's tunnel address and its health endpoint, IPv4 if it has both families.
/// `None` for a deleted node.
fn target(change: &Change<NodeRow>) -> (NodeKey, Option<Target>) {
    let row = change.row();
    let there = matches!(change, Change::Upsert(_));
    let host = row.node.tunnel_ip().filter(|_| there);
    (row.key(), host.map(|host| Target { host, endpoint: row.node.health_ips().next() }))
}

/// Metric of how long answers take.
struct Latency {
    histogram: Option<HistogramVec>,
    own: NodeKey,
}

// === impl Latency ===

impl Latency {
    fn new(own: &NodeKey, registry: &Registry) -> Self {
        let opts = HistogramOpts::new("cilium_node_health_connectivity_latency_seconds", "How long probed nodes took")
            .buckets(BUCKETS.into());
        let labels = ["source_cluster", "source_node_name", "type", "protocol", "address_type"];
        let histogram = HistogramVec::new(opts, &labels).ok();
        let histogram = histogram.filter(|histogram| registry.register(Box::new(histogram.clone())).is_ok());
        Self { histogram, own: own.clone() }
    }

    fn observe(&self, result: &ProbeResult) {
        let Some(histogram) = &self.histogram else { return };
        let paths = [("node", Some(&result.host)), ("endpoint", result.endpoint.as_ref())];
        for (path, Exchange { icmp, http }) in paths.into_iter().filter_map(|(path, result)| Some((path, result?))) {
            for (protocol, answer) in [("icmp", icmp), ("http", http)] {
                let took = if let Answer::Good(took) = answer { *took } else { LOST };
                let labels = [self.own.0.as_str(), self.own.1.as_str(), path, protocol, "primary"];
                histogram.with_label_values(&labels).observe(took.as_secs_f64());
            }
        }
    }
}

#[cfg(test)]
mod tests;
