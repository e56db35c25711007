//! Code that `up`, `join` and `token` share: the paths of the host's files, and waiting for its agent.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use api::{Healthz, State, paths};
use bootstrap::Layout;
use cli_support::client::Socket;
use cli_support::output::visible;
use model::NodeName;
use tokio::time::Instant;

/// Interval between two requests to the agent.
const LOOK: Duration = Duration::from_millis(250);

/// If the agent takes longer, the command prints what is missing.
const QUIET: Duration = Duration::from_secs(10);

#[derive(clap::Args)]
pub(crate) struct Host {
    #[command(flatten)]
    socket: Socket,
    /// How long to wait for the agent
    #[arg(long, default_value = "5m", value_parser = kvstore::time)]
    wait: Duration,
    /// Directory of configuration, certificates and keys
    #[arg(long, hide = true, default_value = "/etc/causeway")]
    config_root: PathBuf,
    /// Data directory of the store
    #[arg(long, hide = true, default_value = "/var/lib/causeway-store")]
    store_data: PathBuf,
}

// === impl Host ===

impl Host {
    pub(crate) fn layout(&self) -> Layout {
        Layout { config: self.config_root.clone(), store_data: self.store_data.clone() }
    }

    /// Waits until the agent is healthy.
    pub(crate) async fn wait_ready(&self) -> Result<()> {
        let began = Instant::now();
        let mut said = String::new();
        loop {
            let Err(lacks) = self.look().await else {
                eprintln!("the agent is ready");
                return Ok(());
            };
            if began.elapsed() > self.wait {
                bail!(
                    "the agent is not ready after {} s: {lacks}; `journalctl -u causeway-agent` has its log, and the same \
                     command can be repeated",
                    self.wait.as_secs()
                );
            }
            if began.elapsed() > QUIET && said != lacks {
                eprintln!("waiting for the agent: {lacks}");
                said = lacks;
            }
            tokio::time::sleep(LOOK).await;
        }
    }

    /// Prints how to start the processes without systemd. Returns whether the agent is already running.
    pub(crate) async fn start_by_hand(&self, commands: &[String]) -> bool {
        if self.look().await.is_ok() {
            eprintln!("the agent is ready");
            return true;
        }
        eprintln!("systemd does not know causeway's units here (the packages bring them): start by hand, as root");
        for command in commands {
            eprintln!("    {command} &");
        }
        false
    }

    /// Why the agent is not healthy yet.
    async fn look(&self) -> Result<(), String> {
        match self.socket.get::<Healthz>(paths::HEALTHZ).await {
            Ok(health) if health.cilium.state == State::Ok => Ok(()),
            Ok(health) => Err(visible(&health.cilium.msg)),
            Err(_) => Err("it does not answer yet".to_owned()),
        }
    }
}

/// The node name of this host's agent.
pub(crate) fn node_name() -> Result<NodeName> {
    let name = match std::env::var("K8S_NODE_NAME") {
        Ok(name) => name,
        Err(_) => std::fs::read_to_string("/proc/sys/kernel/hostname").context("read the host name")?.trim().to_owned(),
    };
    NodeName::try_new(&name).with_context(|| format!("the host name {name:?} cannot name a node: set another one"))
}

/// The command in the systemd unit of an agent or operator.
pub(crate) fn process(layout: &Layout, name: &str) -> String {
    format!("causeway {name} --config {} --config {}", layout.cluster().display(), layout.process(name).display())
}
