//! Code that the commands for plain hosts share: the paths of the host's files, and waiting for its agent.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, bail};
use api::{Healthz, State, paths};
use bootstrap::Layout;
use cli_support::client::Socket;
use cli_support::output::visible;
use model::NodeName;
use tokio::time::Instant;

use super::defaults::changes::Options;

/// The join server's way to the agent of its host.
pub(crate) const ASK_AGENT: bootstrap::AskAgent = |socket_path| {
    let socket = Socket { socket_path: socket_path.unwrap_or_else(|| paths::SOCKET.into()) };
    Box::pin(async move { socket.get(paths::OPTIONS).await })
};

/// Interval between two requests to the agent.
const LOOK: Duration = Duration::from_millis(250);

/// If the agent takes longer, the command prints what is missing.
const QUIET: Duration = Duration::from_secs(10);
/// The least time between two lines about what the agent lacks.
const BETWEEN_LINES: Duration = Duration::from_secs(10);

/// A refusal that lasts this long ends the wait: only the user can change it.
const REFUSED: Duration = Duration::from_secs(3);

/// The agent's alarm when another machine has its name or address.
const REGISTRATION: &str = "node/registration";

/// How the names of the alarms end that a restore of the store leaves, for minutes or until the user acts.
const AFTER_RESTORE: [&str; 3] = ["/store-unknown", "k8s/applied", "k8s/applied-elsewhere"];

#[derive(clap::Args)]
pub(crate) struct Host {
    #[command(flatten)]
    socket: Socket,
    /// How long to wait for the agent
    #[arg(long, default_value = "5m", value_parser = kvstore::time)]
    pub(crate) wait: Duration,
    /// Directory of configuration, certificates and keys
    #[arg(long, hide = true, default_value = "/etc/causeway")]
    config_root: PathBuf,
    /// Data directory of the store
    #[arg(long, hide = true, default_value = "/var/lib/causeway-store")]
    store_data: PathBuf,
}

/// Why the agent is not healthy.
enum Lack {
    Answer,
    /// What it says, with the text of its alarms.
    Health(String),
    Registration(String),
}

// === impl Host ===

impl Host {
    pub(crate) fn layout(&self) -> Layout {
        Layout { config: self.config_root.clone(), store_data: self.store_data.clone() }
    }

    /// Waits until the agent is healthy. Its unit was started after `since`.
    pub(crate) async fn wait_ready(&self, since: SystemTime) -> Result<()> {
        let began = Instant::now();
        let mut said = String::new();
        let mut said_at: Option<Instant> = None;
        let mut refused = None;
        loop {
            let Err(lack) = self.look().await else {
                eprintln!("the agent is ready");
                return Ok(());
            };
            let is_late = began.elapsed() > self.wait;
            let is_told = is_late || began.elapsed() > QUIET;
            let lacks = match lack {
                Lack::Registration(why) if is_late || refused.get_or_insert(Instant::now()).elapsed() > REFUSED => {
                    bail!("the agent cannot register: {why}")
                }
                Lack::Registration(why) | Lack::Health(why) => why,
                Lack::Answer => match is_told.then(|| bootstrap::last_error("causeway-agent", since)).flatten() {
                    Some(error) => format!("it does not answer, and its log says: {}", visible(&error)),
                    None => "it does not answer yet".to_owned(),
                },
            };
            if is_late {
                bail!(
                    "the agent is not ready after {} s: {lacks}; `journalctl -u causeway-agent` has its log, and the same \
                     command can be repeated",
                    self.wait.as_secs()
                );
            }
            // An outage of the store has other words each time.
            if is_told && said != lacks && said_at.is_none_or(|at| at.elapsed() > BETWEEN_LINES) {
                eprintln!("waiting for the agent: {lacks}");
                said = lacks;
                said_at = Some(Instant::now());
            }
            tokio::time::sleep(if is_told { LOOK * 4 } else { LOOK }).await;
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

    pub(crate) async fn options_of_agent(&self) -> Result<Options> {
        self.socket.get(paths::OPTIONS).await
    }

    pub(crate) async fn origins_of_options(&self) -> Result<BTreeMap<String, String>> {
        self.socket.get(paths::ORIGINS).await
    }

    /// Whether the agent answers, and has nothing left to wait for.
    pub(crate) async fn has_started(&self) -> bool {
        self.socket.get::<Healthz>(paths::HEALTHZ).await.is_ok_and(|health| health.waiting_for.is_empty())
    }

    async fn look(&self) -> Result<(), Lack> {
        let health: Healthz = self.socket.get(paths::HEALTHZ).await.map_err(|_| Lack::Answer)?;
        if health.cilium.state == State::Ok {
            return Ok(());
        }
        let groups = health.alarm_summary.iter().flat_map(|summary| &summary.groups);
        let alarms: Vec<_> = groups.filter(|group| group.degrading > 0).collect();
        if let Some(alarm) = alarms.iter().find(|alarm| alarm.name == REGISTRATION) {
            return Err(Lack::Registration(visible(&alarm.message)));
        }
        let is_of_restore = |name: &str| AFTER_RESTORE.iter().any(|end| name.ends_with(end));
        if does_its_work(&health) && !alarms.is_empty() && alarms.iter().all(|alarm| is_of_restore(&alarm.name)) {
            alarms.iter().for_each(|alarm| eprintln!("note: {}", visible(&alarm.message)));
            return Ok(());
        }
        let store = (health.kvstore.state != State::Ok).then_some(&*health.kvstore.msg);
        let causes = store.into_iter().chain(alarms.iter().map(|alarm| &*alarm.message));
        let parts: Vec<&str> = std::iter::once(&*health.cilium.msg).chain(causes).collect();
        Err(Lack::Health(visible(&parts.join(": "))))
    }
}

/// Whatever its alarms say.
fn does_its_work(health: &Healthz) -> bool {
    health.kvstore.state == State::Ok
        && health.waiting_for.is_empty()
        && health.controllers.iter().all(|controller| controller.failing == 0)
        && health.cluster_mesh.clusters.iter().all(|cluster| cluster.ready)
}

/// The node name of this host's agent.
pub(crate) fn node_name(layout: &Layout) -> Result<NodeName> {
    let name = match std::env::var("K8S_NODE_NAME").ok().or(bootstrap::options_of(layout, "agent")?.remove("node-name"))
    {
        Some(name) => name,
        None => std::fs::read_to_string("/proc/sys/kernel/hostname").context("read the host name")?.trim().to_owned(),
    };
    NodeName::try_new(&name).with_context(|| format!("the host name {name:?} cannot name a node: set another one"))
}

/// The command in the systemd unit of an agent or operator.
pub(crate) fn process(layout: &Layout, name: &str) -> String {
    format!("causeway {name} --config {} --config {}", layout.cluster().display(), layout.process(name).display())
}
