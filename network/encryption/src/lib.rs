//! Encrypts packets between nodes, by WireGuard or IPsec.
//!
//! ```text
//!   nodes ──> Peer ──guard (what may be clear)──> eBPF maps
//!                  ├─wireguard──> two devices, their peers, routes and rules
//!                  └─ipsec──────> XFRM states and policies
//!   our keys ──> Published ──> the node's own record
//! ```
//! The kernel's stack encrypts; the eBPF programs only drop what would pass in the clear. Everything stays in the kernel
//! when the agent ends. Each round computes all that is wanted, and writes what differs.

mod capture;
mod driver;
mod floating;
mod guard;
mod ipsec;
mod kernel_rows;
mod metrics;
mod obstacle;
mod options;
mod peer;
mod pools;
mod published;
mod reconciler;
mod removals;
mod steady_drops;
mod store_ports;
mod wireguard;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, bail};
use datapath::Encryption as Kind;
use model::{Node, Prefix};
use parking_lot::Mutex;
use runtime::Tasks;
use statedb::{Reader, Writer};
use tables::{Alarm, NodeRow};
use tokio::sync::{Notify, watch};

pub use self::options::Options;
pub use self::published::Published;
use self::reconciler::Reconciler;

/// What this crate needs to know of its agent.
#[derive(Clone)]
pub struct Config {
    pub options: Options,
    pub own: Node,
    pub datapath: datapath::Config,
    /// The pod addresses of the whole cluster, if they are known.
    pub pools: watch::Receiver<Vec<Prefix>>,
    pub defaults: model::Defaults,
    /// The TCP ports of the stores that the agent reads.
    pub store_ports: watch::Receiver<BTreeSet<u16>>,
    /// Lasts until the machine stops.
    pub state_dir: PathBuf,
    /// Lasts longer.
    pub lib_dir: PathBuf,
}

/// The encryption of a node.
#[derive(Clone)]
pub struct Encryption {
    reconciler: Arc<Mutex<Reconciler>>,
    published: watch::Sender<Published>,
    wake: Arc<Notify>,
}

impl Encryption {
    /// Reads or makes the keys, and makes the devices. Call it after the datapath has started and before its programs are
    /// attached to the node's devices. `None` if nothing is to be encrypted.
    pub fn prepare(config: Config) -> Result<Option<Self>> {
        let Some(kind) = config.datapath.encryption else { return Ok(None) };
        let reconciler = Reconciler::open(config, kind)?;
        let published = watch::Sender::new(reconciler.published());
        Ok(Some(Self { reconciler: Arc::new(Mutex::new(reconciler)), published, wake: Arc::default() }))
    }

    /// What other nodes must know.
    pub fn published(&self) -> watch::Receiver<Published> {
        self.published.subscribe()
    }

    /// Follows the nodes. Call it when all their sources have announced themselves.
    pub fn follow(&self, tasks: &Tasks, nodes: Reader<NodeRow>, alarms: Writer<Alarm>) {
        tasks.spawn("encryption", driver::run(self.clone(), nodes, alarms));
    }

    /// Brings the kernel into line with these nodes, once.
    pub fn reconcile(&self, nodes: &statedb::Snapshot<NodeRow>) -> Result<()> {
        self.reconciler.lock().round(nodes, runtime::now())
    }

    pub fn status(&self) -> Result<api::EncryptionStatus> {
        self.reconciler.lock().status()
    }

    /// Blocks for this time.
    pub fn capture(&self, time: std::time::Duration) -> Result<api::UnderlayCapture> {
        let mesh = self.reconciler.lock().mesh();
        mesh.capture(time)
    }

    pub fn metrics(&self) -> Vec<prometheus::proto::MetricFamily> {
        metrics::of(&self.reconciler.lock())
    }

    /// Begins to replace the WireGuard keys. With `force`, peers that do not follow are not waited for.
    pub fn rotate(&self, force: bool) -> Result<()> {
        let mut reconciler = self.reconciler.lock();
        let Some(wireguard) = reconciler.wireguard() else {
            bail!("IPsec keys are the same on all nodes: give the key in --ipsec-key-file the next id and a new secret")
        };
        wireguard.request_rotation(force);
        self.wake.notify_one();
        Ok(())
    }
}

/// Removes what an earlier agent has set up for another encryption than `kept`. Call it after its programs were replaced.
pub fn remove_other(kept: Option<Kind>, state_dir: &Path) -> Result<()> {
    if kept != Some(Kind::Wireguard) {
        wireguard::remove().context("remove the WireGuard devices")?;
    }
    // Without the file, nothing makes the kernel load its modules for IPsec.
    if kept != Some(Kind::Ipsec) && ipsec::forget_keys(state_dir)? {
        ipsec::remove().context("remove the IPsec states")?;
    }
    Ok(())
}

/// Removes all devices, routes, states and policies from the calling thread's network namespace.
pub fn remove_all() -> Result<()> {
    wireguard::remove().context("remove the WireGuard devices")?;
    ipsec::remove().context("remove the IPsec states")
}

fn net(prefix: Prefix) -> ipnet::IpNet {
    ipnet::IpNet::new(prefix.addr(), prefix.bits()).expect("a prefix is no longer than its address")
}
