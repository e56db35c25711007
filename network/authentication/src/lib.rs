//! Agents prove the identities of their pods to each other, for rules with `authentication.mode: required`.
//!
//! ```text
//!   policy-map, ipcache ──wanted──> which node should host which identity
//!                         ledger──> whom to ask now ──exchange (TLS 1.3)──> the other agent's server, and its endpoints
//!                               └─> proofs ──> the kernel's map
//! ```
//! Nodes are asked as soon as a rule could need their proof, not when a packet has been dropped. The proofs stay in the kernel
//! when the agent ends.

mod credentials;
mod driver;
mod exchange;
mod ledger;
mod options;
mod wanted;

use std::path::PathBuf;

use model::{ClusterName, Node};
use runtime::Tasks;
use statedb::{Reader, Writer};
use tables::{Alarm, Endpoint, IpcacheRow, NodeRow, PolicyMapRow};
use tokio::sync::watch;

pub use self::options::Options;

/// What this crate needs to know of its agent.
pub struct Config {
    pub options: Options,
    pub cluster: ClusterName,
    /// The client files of other clusters, which name their authorities.
    pub remote_clusters: Option<PathBuf>,
    /// The name for which the certificate of a node must be valid.
    pub name_of: fn(&Node) -> String,
    pub bpf_root: PathBuf,
}

pub struct Tables {
    pub nodes: Reader<NodeRow>,
    pub ipcache: Reader<IpcacheRow>,
    pub policy: Reader<PolicyMapRow>,
    pub endpoints: Reader<Endpoint>,
    pub alarms: Writer<Alarm>,
}

/// Answers other agents, and asks them. What goes wrong raises an alarm.
pub fn start(tasks: &Tasks, config: Config, tables: Tables) {
    let (credentials, current) = watch::channel(None);
    let port = config.options.mesh_auth_mutual_listener_port.get();
    tasks.spawn(
        "authentication-server",
        exchange::serve(port, current, tables.endpoints.clone(), tables.alarms.clone()),
    );
    tasks.spawn("authentication", driver::run(config, tables, credentials));
}
