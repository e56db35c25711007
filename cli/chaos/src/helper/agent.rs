//! Asks the node's agent, and reads its store and its maps. On Kubernetes the agent's socket, pins and certificates are in its
//! container, so all of that happens on a thread whose root directory is the agent's.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use api::{Healthz, State, paths};
use cli_support::client::Socket;
use datapath::tunnel::TunnelDetour;
use netlink::Netlink;
use nix::sched::{CloneFlags, unshare};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::sync::watch;

use super::{moment, processes};
use crate::fault::Component;
use crate::protocol::{AgentState, Comparison, Description};

/// The name of an alarm of our own.
pub(crate) const NO_ANSWER: &str = "the agent does not answer";
const ADDRESSES: &str = "cilium/state/ip/v1/default/";
const WIREGUARD_PORTS: [u16; 2] = [51871, 51872];
/// Only the first host of a cluster has it. `causeway kvstore` then uses it by default.
const ADMINISTRATOR: &str = "/etc/causeway/store-admin.yaml";
const ANSWER: Duration = Duration::from_secs(3);
const INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Agent {
    socket: Socket,
    state: Option<watch::Receiver<AgentState>>,
    /// Opened before any fault, because the agent may be gone when it is needed.
    detour: Option<TunnelDetour>,
    /// What all comparisons since the first have found. A busy cluster always has some differences, but other ones.
    differences: Option<BTreeMap<IpAddr, String>>,
}

/// What a thread within the agent's files can do.
struct Within<'a> {
    socket: &'a Socket,
    program: PathBuf,
    runtime: tokio::runtime::Runtime,
}

// === impl Agent ===

impl Agent {
    pub(super) fn new(socket: Socket) -> Self {
        Self { socket, state: None, detour: None, differences: None }
    }

    pub(super) fn socket(&self) -> Socket {
        self.socket.clone()
    }

    pub(super) fn describe(&self) -> Result<Description> {
        let (options, config) =
            self.within(|agent| Ok((agent.options()?, agent.get::<api::Config>(paths::CONFIG)?)))?;
        let option = |name: &str| options.get(name).cloned().unwrap_or_default();
        let nodes: Vec<api::Node> = self.within(|agent| agent.get(paths::NODES))?;
        let (cluster, node) = (option("cluster-name"), option("node-name"));
        let own = nodes.iter().find(|it| it.name == format!("{cluster}/{node}")).map(|it| &it.primary_address);
        let addresses =
            own.into_iter().flat_map(|own| [&own.ipv4, &own.ipv6]).flatten().filter_map(|it| it.ip.parse().ok());
        let links = Netlink::open()?.links()?;
        let ours = links.iter().filter(|link| link.name.starts_with("causeway"));
        let mut tunnel_ports: Vec<u16> = ours.filter_map(netlink::Link::tunnel_port).collect();
        tunnel_ports.extend(WIREGUARD_PORTS.iter().filter(|_| option("enable-wireguard") == "true"));
        let families = [config.addressing.ipv4.is_some(), config.addressing.ipv6.is_some()];
        let processes = processes::describe();
        Ok(Description {
            cluster,
            node,
            addresses: addresses.collect(),
            tunnel_ports,
            families,
            has_envoy: config.envoy,
            processes,
        })
    }

    /// From now on asks for the agent's health in the background, because a paused agent keeps one waiting.
    pub(super) fn watch(&mut self) {
        let unknown = AgentState { problem: Some("it has not answered yet".to_owned()), ..AgentState::default() };
        let ((sender, receiver), agent) = (watch::channel(unknown), Self::new(self.socket()));
        (self.state, self.detour) = (Some(receiver), self.open_detour().ok());
        std::thread::spawn(move || {
            while sender.send(agent.ask_for_state()).is_ok() {
                std::thread::sleep(INTERVAL);
            }
        });
    }

    /// Makes the tunnel's packets pass netfilter for a time, also with `--enable-bpf-encapsulation`.
    pub(super) fn show_tunnel_to_netfilter(&mut self, time: Duration) -> Result<()> {
        let detour = self.detour.take().map_or_else(|| self.open_detour(), Ok)?;
        self.detour.insert(detour).extend(time).context("lead the tunnel through its device")
    }

    fn open_detour(&self) -> Result<TunnelDetour> {
        self.within(|agent| {
            Ok(TunnelDetour::open(Path::new(agent.options()?.get("bpf-root").context("the agent has no --bpf-root")?))?)
        })
    }

    pub(super) fn state(&self) -> AgentState {
        self.state.as_ref().map(|state| state.borrow().clone()).unwrap_or_default()
    }

    fn ask_for_state(&self) -> AgentState {
        let at = moment(Instant::now());
        let health = match self.within(|agent| agent.get::<Healthz>(paths::HEALTHZ)) {
            Ok(health) => health,
            Err(error) => {
                let alarms = [(NO_ANSWER.to_owned(), NO_ANSWER.to_owned())].into();
                return AgentState { at, problem: Some(format!("{error:#}")), alarms };
            }
        };
        let groups = health.alarm_summary.unwrap_or_default().groups;
        let mut alarms: BTreeMap<_, _> = groups.into_iter().map(|group| (group.name, group.message)).collect();
        if health.kvstore.state != State::Ok {
            alarms.insert("store".to_owned(), format!("store: {}", health.kvstore.msg));
        }
        let problem = (health.cilium.state != State::Ok).then_some(health.cilium.msg);
        if let Some(problem) = problem.as_ref().filter(|_| health.kvstore.state == State::Ok) {
            alarms.insert("degraded".to_owned(), format!("degraded: {problem}"));
        }
        AgentState { at, problem, alarms }
    }

    /// Compares a fresh list of the cluster's addresses with the raw map.
    pub(super) fn compare(&mut self, addresses: &[IpAddr], is_first: bool) -> Result<Comparison> {
        let (options, listed, kernel) = self.within(|agent| {
            let options = agent.options()?;
            let listed =
                agent.kvstore(options.get("kvstore-opt"), &["get", "--recursive", "--output=json", ADDRESSES])?;
            let kernel = chaos::ipcache(Path::new(options.get("bpf-root").context("the agent has no --bpf-root")?))?;
            Ok((options, listed, kernel))
        })?;
        let listed: BTreeMap<String, String> =
            serde_json::from_slice(&listed).context("understand the store's list")?;
        let claim = |(key, value): (&String, &String)| {
            let identity = serde_json::from_str::<Value>(value).ok()?["ID"].as_u64()?.try_into().ok()?;
            Some((key.strip_prefix(ADDRESSES)?.parse().ok()?, identity))
        };
        let store: BTreeMap<IpAddr, u32> = listed.iter().filter_map(claim).collect();
        let kernel: BTreeMap<IpAddr, u32> = kernel.into_iter().map(|(ip, (identity, _))| (ip, identity)).collect();
        let bits = if options.get("max-connected-clusters").is_some_and(|max| max == "511") { 15 } else { 16 };
        let cluster: u32 = options.get("cluster-id").and_then(|id| id.parse().ok()).unwrap_or_default();
        let mut found = differences(&store, &kernel, |identity| identity >= 256 && identity >> bits == cluster);
        if let Some(before) = self.differences.as_ref().filter(|_| !is_first) {
            found.retain(|ip, _| before.contains_key(ip));
        }
        let lasting = self.differences.insert(found).values().take(3).cloned().collect();
        let asked =
            |all: &BTreeMap<IpAddr, u32>| addresses.iter().filter_map(|ip| Some((*ip, *all.get(ip)?))).collect();
        Ok(Comparison { compared: store.len(), lasting, in_store: asked(&store), in_kernel: asked(&kernel) })
    }

    pub(super) fn wipe(&self) -> Result<Option<String>> {
        let said = self.within(|agent| {
            let options = agent.options()?;
            let access = options.get("kvstore-opt").filter(|_| !Path::new(ADMINISTRATOR).exists());
            agent.kvstore(access, &["delete", "--recursive", "cilium/"])
        })?;
        Ok(Some(String::from_utf8_lossy(&said).trim().to_owned()).filter(|said| !said.starts_with("0 ")))
    }

    fn within<T: Send>(&self, work: impl FnOnce(&Within<'_>) -> Result<T> + Send) -> Result<T> {
        let pid = *processes::of(Component::Agent).first().context("no agent runs on it")?;
        let program = std::fs::read_link(format!("/proc/{pid}/exe")).context("find the agent's program")?;
        let program = program.to_string_lossy().trim_end_matches(" (deleted)").into();
        let inside = || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            unshare(CloneFlags::CLONE_FS).context("give a thread a root directory of its own")?;
            std::os::unix::fs::chroot(format!("/proc/{pid}/root")).context("enter the agent's files")?;
            std::env::set_current_dir("/")?;
            work(&Within { socket: &self.socket, program, runtime })
        };
        std::thread::scope(|scope| scope.spawn(inside).join()).map_err(|_| anyhow!("a thread died"))?
    }
}

/// `is_of_pod` tells the identities of this cluster's pods.
fn differences(
    store: &BTreeMap<IpAddr, u32>,
    kernel: &BTreeMap<IpAddr, u32>,
    is_of_pod: impl Fn(u32) -> bool,
) -> BTreeMap<IpAddr, String> {
    let missing = store.iter().filter(|(ip, identity)| is_of_pod(**identity) && kernel.get(ip) != Some(identity));
    let missing = missing.map(|(ip, identity)| (*ip, format!("the kernel lacks {ip} with the identity {identity}")));
    let stray = kernel.iter().filter(|(ip, identity)| is_of_pod(**identity) && !store.contains_key(ip));
    missing.chain(stray.map(|(ip, _)| (*ip, format!("the store lacks {ip}, which the kernel has")))).collect()
}

// === impl Within ===

impl Within<'_> {
    fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        let answer = self.runtime.block_on(async { tokio::time::timeout(ANSWER, self.socket.get(path)).await });
        answer.map_err(|_| anyhow!("{NO_ANSWER} within {ANSWER:?}"))?
    }

    fn options(&self) -> Result<BTreeMap<String, String>> {
        self.get(paths::OPTIONS)
    }

    fn kvstore(&self, access: Option<&String>, words: &[&str]) -> Result<Vec<u8>> {
        let mut command = Command::new(&self.program);
        command
            .arg("kvstore")
            .args(words)
            .args(access.filter(|it| !it.is_empty()).map(|it| format!("--kvstore-opt={it}")));
        let output =
            command.stdin(Stdio::null()).output().with_context(|| format!("start {}", self.program.display()))?;
        ensure!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr).trim().trim_start_matches("error: ")
        );
        Ok(output.stdout)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_wrong_and_stray_pods_differ_and_other_rows_do_not() {
        let rows = |rows: &[(u8, u32)]| rows.iter().map(|(host, id)| (IpAddr::from([10, 0, 0, *host]), *id)).collect();
        let store = rows(&[(1, 300), (2, 300), (3, 300)]);
        let found = differences(&store, &rows(&[(1, 300), (3, 301), (4, 300), (5, 6)]), |identity| identity >= 256);
        assert_eq!(Vec::from_iter(found.keys().map(ToString::to_string)), ["10.0.0.2", "10.0.0.3", "10.0.0.4"]);
    }
}
