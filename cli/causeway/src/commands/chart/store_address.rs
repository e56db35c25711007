//! The chart's store tells its clients where it runs, in a ConfigMap that they keep as a file.
//!
//! The ConfigMap also names the node that has the current data. Data on any other node is from before a move, and would
//! bring back deleted keys and old identities. It is set aside, and the agents fill the empty store.

use std::fs;
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use k8s::{ApiServerOptions, Connection};
use serde_json::{Value, json};

/// The annotation with the node that has the current data.
pub(super) const NODE: &str = "causeway/node";
/// The key with the address.
const ADDRESS: &str = "store.address";
/// The time until the next attempt to announce, and between two looks whether the announcement is still there.
const AGAIN: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(20));

/// Where the store announces itself
#[derive(clap::Args)]
pub(crate) struct Announcement {
    /// ConfigMap in which the store announces its node and its address
    #[arg(long, value_name = "NAMESPACE/NAME", requires_all = ["address_file", "node_name"])]
    announce_in: Option<String>,
    /// File in which the store's pod keeps the address
    #[arg(long, value_name = "FILE")]
    address_file: Option<PathBuf>,
    /// Name of this node
    #[arg(long, env = "K8S_NODE_NAME")]
    node_name: Option<String>,
    #[command(flatten)]
    api_server: ApiServerOptions,
}

#[derive(clap::Args)]
pub(crate) struct Serve {
    #[command(flatten)]
    announcement: Announcement,
    /// Port for clients
    #[arg(long)]
    port: u16,
    /// Data directory of the store
    #[arg(long)]
    data_dir: PathBuf,
    /// Further flags of `causeway kvstore serve`
    #[arg(last = true)]
    flags: Vec<String>,
}

/// The ConfigMap, as the store's pod uses it.
pub(super) struct Record {
    connection: Connection,
    path: String,
    file: PathBuf,
    node: String,
}

// === impl Serve ===

impl Serve {
    /// Returns only if the store cannot be started.
    pub(super) async fn run(self) -> Result<()> {
        let record = self.announcement.open().await?.context("give --announce-in")?;
        let address = loop {
            // A container that restarts in its pod does not need the API server.
            if let Some(address) = record.saved().filter(is_local) {
                break address;
            }
            if let Err(error) = record.take_over(&self.data_dir).await {
                eprintln!("warning: {error:#}; trying again");
                runtime::sleep(AGAIN.0).await;
            }
        };
        let mut store = std::process::Command::new(std::env::current_exe().context("find this program")?);
        store.args(["kvstore", "serve", "--data-dir"]).arg(&self.data_dir);
        store.arg(format!("--listen-client-urls=https://{}", SocketAddr::new(address, self.port)));
        Err(store.args(&self.flags).exec()).context("start the store")
    }
}

// === impl Announcement ===

impl Announcement {
    /// `None` for a store that does not announce itself.
    pub(super) async fn open(self) -> Result<Option<Record>> {
        let (Some(object), Some(file), Some(node)) = (self.announce_in, self.address_file, self.node_name) else {
            return Ok(None);
        };
        let (namespace, name) = object.split_once('/').context("--announce-in: write NAMESPACE/NAME")?;
        let path = format!("/api/v1/namespaces/{namespace}/configmaps/{name}");
        Ok(Some(Record { connection: Connection::open(&self.api_server).await?, path, file, node }))
    }
}

// === impl Record ===

impl Record {
    /// Announces the address again if somebody replaces the ConfigMap by an empty one. Runs until dropped.
    pub(super) async fn keep(self) {
        loop {
            runtime::sleep(AGAIN.1).await;
            if let (Ok(record), Some(address)) = (self.read().await, self.saved())
                && record["data"][ADDRESS].is_null()
                && let Err(error) = self.write(address).await
            {
                tracing::warn!("{error:#}");
            }
        }
    }

    /// Makes this node the one that has the store.
    async fn take_over(&self, data: &Path) -> Result<()> {
        let node = self.connection.get(&format!("/api/v1/nodes/{}", self.node)).await.context("read this Node")?;
        let address = addresses(&node.unwrap_or_default()).into_iter().find(is_local).or_else(default_address);
        let address = address.context("this machine has no address of its Node, and no default route")?;
        if let Some(other) = self.read().await?["metadata"]["annotations"][NODE].as_str()
            && other != self.node
            && data.exists()
        {
            let aside = data.with_extension("before-move");
            eprintln!("warning: the store has run on {other} since, so the data here moves to {}", aside.display());
            let removed = fs::remove_dir_all(&aside);
            let removed =
                removed.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) });
            removed.and_then(|()| fs::rename(data, &aside)).with_context(|| format!("set {} aside", data.display()))?;
        }
        self.write(address).await?;
        fs::write(&self.file, address.to_string()).with_context(|| format!("write {}", self.file.display()))
    }

    fn saved(&self) -> Option<IpAddr> {
        fs::read_to_string(&self.file).ok()?.parse().ok()
    }

    async fn read(&self) -> Result<Value> {
        let record = self.connection.get(&self.path).await.with_context(|| format!("read {}", self.path))?;
        record.with_context(|| format!("there is no {}", self.path))
    }

    async fn write(&self, address: IpAddr) -> Result<()> {
        let patch = json!({"metadata": {"annotations": {NODE: self.node}}, "data": {ADDRESS: address}});
        self.connection.patch(&self.path, &patch).await.map(drop).context("announce the store's address")
    }
}

/// The addresses of a Node: internal before external ones, and IPv4 before IPv6.
fn addresses(node: &Value) -> Vec<IpAddr> {
    let read =
        |entry: &Value| Some((entry["type"] != "InternalIP", entry["address"].as_str()?.parse::<IpAddr>().ok()?));
    let mut found: Vec<_> = node["status"]["addresses"].as_array().into_iter().flatten().filter_map(read).collect();
    found.sort_by_key(|(is_external, ip)| (*is_external, ip.is_ipv6()));
    found.into_iter().map(|(_, ip)| ip).collect()
}

/// With an external cloud provider, a Node has no address until a controller runs, and that may need the pod network.
fn default_address() -> Option<IpAddr> {
    let device = netlink::Netlink::open().ok()?.underlay(None).ok()??;
    device.ipv4.map(IpAddr::V4).or(device.ipv6.map(IpAddr::V6)).filter(is_local)
}

fn is_local(address: &IpAddr) -> bool {
    UdpSocket::bind((*address, 0)).is_ok()
}
