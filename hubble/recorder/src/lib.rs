//! Hubble in the agent: events become flows, which are served, remembered, exported and counted.
//!
//! ```text
//!   events ────────recorder──> Record ──> ring ──────> observer: hubble.sock, and port 4244 for relays
//!   tables ──names, policies──┘    │                      ^
//!                                  ├─queue─> history ─────┘  drops on disk
//!                                  ├─queue─> exporters       files
//!                                  └─queue─> metrics
//! ```
//! A record has the names that were true when its event happened, as shared pointers. It becomes a flow only for a reader, so
//! recording costs little while nobody looks. The recorder waits for no reader and no disk; who falls behind is told how much
//! it has missed. This crate writes no table but `alarms`.

mod agent_events;
mod bench;
mod config_file;
mod export;
mod history;
mod metrics;
mod options;
mod queue;
mod record;
mod recorder;
mod redaction;
mod ring;
mod server;

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::{DnsEvent, EndpointId, HttpEvent, Node};
use runtime::Tasks;
use statedb::{Reader, Writer};
use tables::{
    Alarm, Device, Endpoint, Frontend, Identity, IpClaim, IpcacheRow, NodeRow, Pod, PolicyMapRow, PolicyRule,
    RemoteCluster,
};
use tokio::sync::broadcast;

pub use hubble_flows::server_name;

pub use self::bench::BareRecorder;
pub use self::options::Options;
use self::queue::Queue;

pub struct Config {
    pub options: Options,
    pub own: Node,
    pub policy: policy::Options,
    /// Hubble's socket lies beside it, unless an option says otherwise.
    pub agent_socket: PathBuf,
    /// Opens a socket that only root may use.
    pub bind: fn(&Path) -> std::io::Result<tokio::net::UnixListener>,
    pub lib_dir: PathBuf,
    /// Says why the cluster's own store does not work, if so. It must not block.
    pub store_problem: Box<dyn Fn() -> Option<String> + Send + Sync>,
}

#[derive(Clone)]
pub struct Tables {
    pub devices: Reader<Device>,
    pub nodes: Reader<NodeRow>,
    pub remote_clusters: Reader<RemoteCluster>,
    pub identities: Reader<Identity>,
    pub ips: Reader<IpClaim>,
    pub ipcache: Reader<IpcacheRow>,
    pub pods: Reader<Pod>,
    pub endpoints: Reader<Endpoint>,
    pub frontends: Reader<Frontend>,
    pub rules: Reader<PolicyRule>,
    pub policy_map: Reader<PolicyMapRow>,
    pub host: policy::Host,
    pub alarms: Writer<Alarm>,
}

/// Where events come from.
pub struct Sources {
    pub packets: datapath::events::Listener,
    pub queries: broadcast::Receiver<Arc<DnsEvent>>,
    pub requests: broadcast::Receiver<Arc<HttpEvent>>,
    /// The names that pods have resolved before this agent started.
    pub resolved: Vec<(EndpointId, IpAddr, Arc<str>)>,
}

/// Starts every part. What cannot start raises an alarm, and leaves the others running.
pub fn start(tasks: &Tasks, config: Config, tables: Tables, sources: Sources) {
    let (options, registry) = (&config.options, prometheus::Registry::new());
    let counters = metrics::OwnCounters::new(&registry);
    let history = history::History::new(options, &config.lib_dir);
    let (size, node) = (options.queue_size(), config.node_name());
    let mut queues = Vec::new();
    if let Some(writer) = history.clone().map(|history| history.writer(tables.clone(), counters.clone())) {
        queues.push(Queue::start(tasks, "history", size, &counters, writer));
    }
    if let Some(exporters) = export::Exporters::new(options, node, tables.clone()) {
        queues.push(Queue::start(tasks, "export", size, &counters, exporters));
    }
    if let Some(metrics) = metrics::FlowMetrics::new(options, tables.clone(), &registry, counters.clone()) {
        queues.push(Queue::start(tasks, "metrics", size, &counters, metrics));
    }
    let (recorder, recorded) = recorder::Recorder::new(&config, &tables, &sources.resolved, queues, counters.clone());
    tasks.spawn("hubble-recorder", recorder.run(sources.packets, sources.queries, sources.requests));
    let (following, agent_events) = agent_events::follow(&tables);
    tasks.spawn("hubble-agent-events", following);
    server::start(tasks, server::Inputs { config, tables, recorded, agent_events, history, counters }, registry);
}

// === impl Config ===

impl Config {
    fn node_name(&self) -> String {
        format!("{}/{}", self.own.cluster, self.own.name)
    }
}

// === impl Tables ===

impl Tables {
    /// Raises the alarm of a part, or ends it. Hubble's troubles do not impair the node.
    fn report(&self, part: &str, problem: Option<String>) {
        let name = format!("hubble/{part}");
        match problem {
            Some(problem) => drop(self.alarms.upsert(Alarm::notice(name, runtime::printable(&problem)))),
            None => drop(self.alarms.delete(&name.into())),
        }
    }
}
