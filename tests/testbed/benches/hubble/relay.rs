//! Our relay and Cilium's, each with its defaults, over simulated nodes with mutual TLS and for one client that follows all flows.
//!
//! The nodes and the client share one thread of this process. Each relay is started anew for each round.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use hubble_flows::pb::get_flows_response::Content;
use hubble_flows::pb::{self, ChangeNotificationType, observer_client::ObserverClient};
use hubble_flows::time;
use hubble_flows::transport::{self, ServerTls, Target};
use prost::Message;
use testbed::{Authority, Binaries, authority_file};

use crate::cpu_time;
use crate::rounds::{Rounds, quantiles};
use crate::simulated::{Agent, Node};

const NODES: usize = 200;
/// Between two flows of a node.
const PERIOD_MS: usize = 10;
/// An agent reads its events in pauses of up to this length, so flows reach a relay a little out of order.
const MAX_LAG_MS: usize = 48;
const MILLISECOND: i64 = time::SECOND / 1000;
const FIGURES: [(&str, &str, Option<f64>); 2] =
    [("CPU for a flow", "us", Some(0.333)), ("peak memory", "MB", Some(0.333))];

/// It is ended when this is dropped.
struct Relay(Child);

pub(crate) fn compare(is_short: bool) -> Result<()> {
    let ours = Binaries::beside_us()?.causeway.display().to_string();
    let theirs = crate::peer("CAUSEWAY_BENCH_HUBBLE_RELAY")?;
    let sides = [
        vec![&*ours, "hubble", "relay", "--ui-listen-address=off"],
        vec![&*theirs, "serve", "--gops=false", "--health-listen-address=127.0.0.1:0"],
    ];
    // Our relay decodes the flows of other clusters, to check them.
    for (name, clusters) in [("one cluster", &["east"][..]), ("four clusters", &["east", "west", "north", "south"])] {
        let (count, seconds, nodes) = if is_short { (1, 1, NODES / 10) } else { (3, 4, NODES) };
        let round = |words: &Vec<&str>| crate::runtime()?.block_on(measure(words, clusters, nodes, seconds));
        let (rounds, name) = (Rounds::take(count, &sides, round)?, format!("relay, {nodes} nodes of {name}"));
        let others = [("delay, p99", "s", Some(1.5)), ("flows out of order", "%", None), ("flows lost", "%", None)];
        for (at, (figure, unit, aim)) in FIGURES.into_iter().chain(others).enumerate() {
            let aim = aim.map(crate::rounds::Aim::AtMost);
            let is_ratio = at < FIGURES.len();
            rounds.print(&format!("{name}, {figure}"), unit, aim.filter(|_| !is_ratio), |round| round[0][at]);
            rounds.print(&format!("{name}, {figure}, Cilium"), unit, None, |round| round[1][at]);
            if at <= FIGURES.len() {
                let (name, aim) = (format!("{name}, {figure}, against Cilium"), aim.filter(|_| is_ratio));
                rounds.print(&name, "x", aim, |round| round[0][at] / round[1][at]);
            }
        }
    }
    Ok(())
}

async fn measure(words: &[&str], clusters: &[&str], count: usize, seconds: i64) -> Result<[f64; 5]> {
    let folder = tempfile::tempdir()?;
    let (folder, mut nodes, mut servers) = (folder.path(), Vec::new(), Vec::new());
    let (authority, agent) = (Authority::new(folder, Vec::new())?, Agent::start(&folder.join("hubble.sock"))?);
    authority.issue("relay")?;
    for cluster in clusters {
        let (cert, key) = authority.issue_for(cluster, vec![format!("*.{cluster}.hubble-grpc.cilium.io")])?;
        let tls = Arc::new(ServerTls::new(cert, key, vec![authority_file(folder)]));
        for number in 0..count / clusters.len() {
            let node = Arc::new(Node::named(&format!("{cluster}/node-{number}")));
            let served = node.serve(Some(Arc::clone(&tls))).await?;
            agent.tell(ChangeNotificationType::PeerAdded, &node.name, Some(served.address));
            servers.push(served);
            nodes.push(node);
        }
    }
    let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string();
    let relay = Relay::start(words, folder, &address)?;
    let mut client = ObserverClient::new(transport::channel(Target::Tcp(address), Duration::from_secs(5), false));
    let began = Instant::now();
    while !client
        .server_status(pb::Empty {})
        .await
        .is_ok_and(|it| it.get_ref().num_connected_nodes == Some(count as u32))
    {
        let log = || fs::read_to_string(folder.join("relay.log")).unwrap_or_default();
        ensure!(began.elapsed().as_secs() < 30, "{} has not reached all nodes: {}", words[0], log());
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let responses = client.get_flows(pb::GetFlowsRequest { follow: true, ..Default::default() }).await?.into_inner();
    tokio::select! {
        failed = record(&nodes) => failed.and_then(|()| bail!("the nodes have stopped")),
        figures = tokio::time::timeout(Duration::from_secs(60), read(responses, &relay, seconds)) => figures?,
    }
}

/// Late ticks are made up for, so the rate holds.
async fn record(nodes: &[Arc<Node>]) -> Result<()> {
    let flow = pb::Flow { time: None, ..crate::parser::typical_flow()? };
    let of_node = |node: &Arc<Node>| pb::Flow { node_name: node.name.clone(), ..flow.clone() }.encode_to_vec();
    let (flows, mut ticks): (Vec<_>, _) =
        (nodes.iter().map(of_node).collect(), tokio::time::interval(Duration::from_millis(1)));
    for phase in (0..PERIOD_MS).cycle() {
        ticks.tick().await;
        for number in (phase..nodes.len()).step_by(PERIOD_MS) {
            nodes[number].record(time::now() - (number % MAX_LAG_MS) as i64 * MILLISECOND, flows[number].clone());
        }
    }
    Ok(())
}

/// The first second warms up.
async fn read(mut responses: tonic::Streaming<pb::GetFlowsResponse>, relay: &Relay, seconds: i64) -> Result<[f64; 5]> {
    let (start, pid) = (time::now() + time::SECOND, relay.0.id() as i32);
    let (mut delays, mut latest, mut out_of_order, mut lost, mut cpu_before) = (Vec::new(), 0, 0, 0, None);
    while time::now() < start + seconds * time::SECOND {
        let response = responses.message().await?.context("the relay has ended the stream")?;
        let (at, now) = (response.time.map_or(0, time::nanos), time::now());
        match response.content {
            Some(Content::Flow(_)) if now >= start => {
                if cpu_before.is_none() {
                    cpu_before = Some(cpu_time(pid)?);
                }
                delays.push((now - at) as f64 / 1e9);
                (out_of_order, latest) = (out_of_order + u32::from(at < latest), latest.max(at));
            }
            Some(Content::LostEvents(loss)) => lost += loss.num_events_lost,
            Some(Content::NodeStatus(event)) if event.state_change() != pb::NodeState::NodeConnected => {
                bail!("{event:?}")
            }
            _ => {}
        }
    }
    let (cpu, count) = (cpu_time(pid)? - cpu_before.context("no flow has come")?, delays.len() as f64);
    let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
    let peak =
        status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.strip_suffix("kB")?.trim().parse::<f64>().ok());
    let (peak, [delay]) = (peak.context("the relay has ended")? * 1024.0 / 1e6, quantiles(delays, [0.99]));
    Ok([
        cpu * 1e6 / count,
        peak,
        delay,
        100.0 * f64::from(out_of_order) / count,
        100.0 * lost as f64 / (count + lost as f64),
    ])
}

impl Relay {
    fn start(words: &[&str], folder: &Path, address: &str) -> Result<Self> {
        let (log, files) = (File::create(folder.join("relay.log"))?, folder.display());
        let mut command = Command::new(words[0]);
        command.args(&words[1..]).args(["--cluster-name=east", "--disable-server-tls"]).args([
            format!("--listen-address={address}"),
            format!("--peer-service=unix://{files}/hubble.sock"),
            format!("--tls-hubble-client-cert-file={files}/relay.crt"),
            format!("--tls-hubble-client-key-file={files}/relay.key"),
            format!("--tls-hubble-server-ca-files={}", authority_file(folder).display()),
        ]);
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        Ok(Self(command.spawn().with_context(|| format!("start {}", words[0]))?))
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        drop((self.0.kill(), self.0.wait()));
    }
}
